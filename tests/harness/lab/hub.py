"""hub.py FOLDER memory|disk: process 1 of the lab. It owns the lab's files and network, and balances the API servers.

It ends when its standard input closes, and the kernel then removes every process, mount and network device of the lab.
FOLDER/backends lists the addresses of the API servers."""
import asyncio
import contextlib
import os
import random
import subprocess
import sys
from pathlib import Path

ADDRESS, API_PORT = "10.77.0.254", 6443


async def copy(source, sink):
    with contextlib.suppress(OSError), contextlib.closing(sink):
        while data := await source.read(1 << 16):
            sink.write(data)
            await sink.drain()


async def balance(backends, from_client, to_client):
    addresses = backends.read_text().split()
    for address in random.sample(addresses, len(addresses)):
        try:
            from_server, to_server = await asyncio.wait_for(asyncio.open_connection(address, API_PORT), timeout=1)
        except (OSError, TimeoutError):
            continue
        await asyncio.gather(copy(from_client, to_server), copy(from_server, to_client))
        return
    to_client.close()


async def main(folder, medium):
    subprocess.run(["sh", "-ec", f"""
        [ "$1" = disk ] || mount -t tmpfs -o mode=755,size=90% lab "$0"
        ip link set lo up
        ip link add br0 address 02:00:00:00:00:fe up type bridge
        ip address add {ADDRESS}/24 dev br0""", folder, medium], check=True)
    backends = folder / "backends"
    backends.touch()
    await asyncio.start_server(lambda reader, writer: balance(backends, reader, writer), ADDRESS, API_PORT)
    print("ready", flush=True)
    await asyncio.to_thread(sys.stdin.read)
    os._exit(0)


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1]), sys.argv[2]))
