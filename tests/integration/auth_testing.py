"""Helpers of the auth tests: calls through the JSON gateway with a token."""
import json

from engram_testing import b64

FAST = ["--bcrypt-cost=4"]


class Caller:
    """Calls one server with one token; None is anonymous."""

    def __init__(self, server, token=None):
        self.server, self.token = server, token
        self.headers = {} if token is None else {"Authorization": token}

    def call(self, route, request=None):
        """(HTTP status, first message) of /v3/ROUTE."""
        status, _, body = self.server.http("POST", f"/v3/{route}", json.dumps(request or {}), self.headers)
        return status, json.loads(body.splitlines()[0])

    def ok(self, route, request=None):
        status, body = self.call(route, request)
        assert status == 200, (route, request, body)
        return body

    def error(self, route, request=None):
        """The error's text without its prefix, or "" for success."""
        status, body = self.call(route, request)
        return "" if status == 200 else body.get("error", body)["message"].removeprefix("etcdserver: ")

    def on(self, server):
        return Caller(server, self.token)

    def grant(self, role, kind, key, end=""):
        self.ok("auth/role/grant", {"name": role, "perm": {"permType": kind, **span(key, end)}})

    def add_user(self, name, *permissions):
        """Adds a user with the password NAME-password, and a role of that name with the permissions (kind, key[, end])."""
        self.ok("auth/user/add", {"name": name, "password": f"{name}-password"})
        self.ok("auth/role/add", {"name": name})
        self.ok("auth/user/grant", {"user": name, "role": name})
        for permission in permissions:
            self.grant(name, *permission)


def span(key, end=""):
    return {"key": b64(key), "range_end": b64(end)}


def log_in(server, name, password=None):
    request = {"name": name, "password": f"{name}-password" if password is None else password}
    return Caller(server, Caller(server).ok("auth/authenticate", request)["token"])


def enable_auth(server):
    """Adds root and alice, who may read and write under a/, and enables auth."""
    anybody = Caller(server)
    anybody.add_user("root")
    anybody.add_user("alice", ("READWRITE", "a/", "a0"))
    anybody.ok("auth/enable")
