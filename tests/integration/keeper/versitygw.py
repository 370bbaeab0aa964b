"""An S3 server for tests and benchmarks."""
import socket

from rig import free_port, program, spawn, wait_for


class Versitygw:
    """A real S3 server on a folder."""

    def __init__(self, folder):
        self.binary = program("versitygw", "versitygw")
        self.folder = folder
        (folder / "data/cp-backups").mkdir(parents=True)
        (folder / "meta").mkdir()
        self.credentials = folder / "credentials"
        self.credentials.write_text("aws_access_key_id = tester\naws_secret_access_key = not-a-secret\n")
        self.credentials.chmod(0o600)
        self.port = free_port()
        self.process = None

    def start(self):
        with open(self.folder / "log", "ab") as log:
            self.process = spawn([self.binary, "--port", f"127.0.0.1:{self.port}", "--access", "tester", "--secret", "not-a-secret", "--quiet",
                                  "posix", "--sidecar", str(self.folder / "meta"), str(self.folder / "data")], stdout=log, stderr=log)
        def there():
            assert self.process.poll() is None, (self.folder / "log").read_text()[-500:]
            try:
                socket.create_connection(("127.0.0.1", self.port), timeout=1).close()
                return True
            except OSError:
                return False
        wait_for("versitygw", there)
        return self

    def stop(self):
        if self.process is not None and self.process.poll() is None:
            self.process.kill()
            self.process.wait()

    def store(self, endpoint=None, **more):
        return {"name": "s3", "type": "s3", "endpoint": endpoint or f"http://127.0.0.1:{self.port}", "bucket": "cp-backups", "prefix": "prod/own",
                "region": "us-east-1", "credentials_file": str(self.credentials), **more}
