"""An alarm of an unknown type does not pass for one that operators are paged for."""


def test_an_unknown_alarm_is_reported_by_its_number(member):
    member.ok("/v3/maintenance/alarm", {"action": "ACTIVATE", "memberID": 5, "alarm": 7})
    metrics = member.http("GET", "/metrics")[2].decode()
    assert 'etcd_debugging_server_alarms{alarm_type="7",server_id="5"} 1' in metrics
    assert 'alarm_type="CORRUPT"' not in metrics
    assert member.status()["errors"] == ["memberID:5 alarm:7"]
