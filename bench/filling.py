"""Fills a member with values of the caller's choice, through the JSON gateway."""
import base64
import itertools
import random
import string
from collections.abc import Iterable, Iterator
from typing import Any

PUTS_PER_TXN = 64


def put_all(server: Any, pairs: Iterable[tuple[bytes, bytes]]) -> None:
    puts = ({"request_put": {"key": base64.b64encode(key).decode(), "value": base64.b64encode(value).decode()}} for key, value in pairs)
    while batch := list(itertools.islice(puts, PUTS_PER_TXN)):
        server.ok("/v3/kv/txn", {"success": batch})


def like_objects(value_bytes: int) -> Iterator[bytes]:
    """Values that compress about five to one, as objects of Kubernetes do: common field names with some values of their own."""
    rng = random.Random(1)
    words = ["".join(rng.choices(string.ascii_lowercase, k=rng.randrange(4, 12))) for _ in range(300)]
    fields = [f'"{rng.choice(words)}":"{rng.choice(words)}-{rng.choice(words)}",'.encode() for _ in range(600)]
    while True:
        own = [b'"uid":"%032x",' % rng.getrandbits(128) for _ in range(value_bytes // 400)]
        parts = own + rng.choices(fields, k=value_bytes // 20)
        rng.shuffle(parts)
        yield b"".join(parts)[:value_bytes]
