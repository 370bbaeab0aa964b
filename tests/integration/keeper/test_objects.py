"""get, history, diff and export with kubectl's names."""
import json
import subprocess

import yaml
from fake_kube import key_of
from rig import DAMAGED, KEY, USAGE, b64

WIDGETS = {"group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "singular": "widget", "kind": "Widget", "shortNames": ["wg"]}}


def test_objects_are_named_and_printed_as_by_kubectl(new_fake_kube):
    kube = new_fake_kube()
    keeper = kube.keeper
    odd = {"y": "no", "1e3": "0o7", "<b>": "\x1b[2J\u2028", "text": "a\n b\n", "12:30": "2026-01-02"}
    web = kube.add("Deployment", "web", metadata={"labels": {"app": "web"}, "annotations": odd}, spec={"containers": [{"name": "c", "image": "api:1"}]})
    kube.add("CustomResourceDefinition", "widgets.example.com", spec=WIDGETS)
    widget = kube.add("Widget", "w")
    before = kube.archive()
    kube.edit("Deployment", "web", {"spec": {"containers": [{"name": "c", "image": "api:2"}]}})
    kube.remove(key_of("Widget", "w"))
    kube.remove(key_of("CustomResourceDefinition", "widgets.example.com"))
    kube.etcd.put("service/web", "an etcd key")
    kube.archive()

    printed = keeper.ok("get", "deploy/web", "-n", "shop", "--at", str(before)).out
    assert yaml.safe_load(printed) == web and "\x1b" not in printed
    assert keeper.json("get", "wg/w", "-n", "shop", "--at", str(before)) == widget
    assert keeper.ok("get", "service/web").out == "an etcd key\n"
    assert "deployment/web -n default was not there" in keeper.fails(USAGE, "get", "deployment/web").err
    assert "unknown resource type" in keeper.fails(USAGE, "get", "deplyoment/web", "-n", "shop").err

    assert [change["summary"] for change in keeper.json("history", "deployment/web", "-n", "shop")] == ["", "image api:1 -> api:2"]
    assert "undelete prod widgets.example.com/w -n shop" in keeper.ok("history", "widget/w", "-n", "shop").out
    assert "-  - image: api:1\n+  - image: api:2\n" in keeper.ok("diff", str(before), "latest", "deployment/web", "-n", "shop").out
    assert [(one["change"], one["object"]) for one in keeper.json("diff", str(before), "latest", "-n", "shop")] == [
        ("changed", "deployment/web"), ("deleted", "widgets.example.com/w")]
    assert [one["kind"] for one in yaml.safe_load_all(keeper.ok("export", "-n", "shop", "--at", str(before)).out)] == ["Deployment", "Widget", "Namespace"]
    assert keeper.json("export", "-A", "-l", "app=web", "--at", str(before))["items"] == [web]


def test_secrets_are_shown_only_on_request_which_is_audited(new_fake_kube):
    kube = new_fake_kube()
    keeper = kube.keeper
    applied = {"annotations": {"kubectl.kubernetes.io/last-applied-configuration": json.dumps({"stringData": {"password": "hunter2"}})}}
    kube.add("Secret", "db", metadata=applied, data={"password": b64("hunter2")})
    before = str(kube.archive())
    kube.edit("Secret", "db", {"data": {"password": b64("hunter3")}})
    kube.archive()

    for command in (["get", "secret/db"], ["history", "secret/db", "--diff"], ["diff", before, "latest"], ["export"],
                    ["undelete", "secret/db", "--revert", "--kubeconfig", kube.kubeconfig()]):
        run = keeper.ok(*command, "-n", "shop")
        assert "(hidden" in run.out and "hunter" not in run.out + run.err and b64("hunter") not in run.out + run.err, run
    keeper.archived(kube.etcd.put("/kubernetes.io/secrets/shop/db", json.dumps({"apiVersion": "v1", "kind": "Secret", "data": {"a": b64("hunter4")}})))
    for key in ("/registry/secrets/shop/db", "/kubernetes.io/secrets/shop/db"):
        for flags in ([], ["-o", "json"], ["--etcd-prefix", "/elsewhere"]):
            refused = keeper.fails(USAGE, "get", key, *flags)
            assert not refused.out and "--show-secrets" in refused.err
    exported = keeper.ok("export")
    assert exported.out.count('"value_hidden":true') == 2 and b64("hunter") not in exported.out and "--show-secrets" in exported.err
    assert "data of Secrets" not in keeper.ok("audit").out
    assert b64("hunter3") in keeper.ok("get", "/registry/secrets/shop/db", "--show-secrets").out
    assert b64("hunter4") in keeper.ok("export", "--show-secrets").out
    assert keeper.ok("audit").out.count("data of Secrets") == 2
    assert keeper.json("get", "secret/db", "-n", "shop", "--show-secrets")["data"] == {"password": b64("hunter3")}
    assert "data of Secrets" in keeper.ok("audit").out


def test_a_value_that_cannot_be_read_gets_one_message_and_the_others_go_on(new_fake_kube):
    kube = new_fake_kube()
    keeper = kube.keeper
    key, secret = b"k" * 32, json.dumps({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}})
    sealed = subprocess.run(["openssl", "enc", "-aes-256-cbc", "-K", key.hex(), "-iv", "00" * 16], input=secret.encode(), capture_output=True, check=True)
    kube.etcd.put("/registry/secrets/shop/db", b"k8s:enc:aescbc:v1:old:" + bytes(16) + sealed.stdout)
    kube.etcd.put("/registry/configmaps/shop/cut\x1b[2J", b"k8s\0\x0a\x0f\x0a\x02v1")
    kube.etcd.put("/registry/gadgets/shop/new", b"k8s\0\x0a\x0c\x0a\x02v9\x12\x06Gadget\x12\x07\x0a\x05\x0a\x03new")
    kube.add("ConfigMap", "whole")
    kube.archive()

    run = keeper.fails(DAMAGED, "export", "-n", "shop", "-o", "json")
    assert [one["metadata"]["name"] for one in run.json["items"]] == ["whole", "new", "shop"]
    assert [run.err.count(words) for words in ("truncated", "does not know the kind Gadget", 'aescbc key "old"', "\x1b")] == [1, 1, 1, 0], run
    keeper.fails(KEY, "get", "secret/db", "-n", "shop")
    assert 'could not be decrypted, such as secret/db -n shop: encrypted with aescbc key "old"' in keeper.ok("changes").err

    # The key is in an older bundle only.
    config = kube.rig.folder / "encryption.yaml"
    keeper.stop()
    keeper.configure(cluster_more=f"bundle: {{paths: [{config}]}}")
    for name in ("old", "new"):
        providers = [{"aescbc": {"keys": [{"name": name, "secret": b64(key)}]}}]
        config.write_text(json.dumps({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
                                      "resources": [{"resources": ["secrets"], "providers": providers}]}))
        if name == "old":
            assert keeper.json("get", "secret/db", "-n", "shop", "--encryption-config", str(config))["kind"] == "Secret"
        keeper.run("bundle", "take")  # its check fails once the key is gone
    assert keeper.json("get", "secret/db", "-n", "shop")["kind"] == "Secret"
    assert "decrypted" not in keeper.ok("changes").err
