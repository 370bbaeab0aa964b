"""Waiting for input. select() fails for a descriptor above 1023, which a pytest worker can reach."""
import selectors


def readable(files, seconds=None):
    """Those of `files` that can be read, as soon as there is one; none after `seconds`."""
    with selectors.DefaultSelector() as selector:
        for file in files:
            selector.register(file, selectors.EVENT_READ)
        return [key.fileobj for key, _ in selector.select(seconds)]
