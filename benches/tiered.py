#!/usr/bin/env python3
"""Measures the upload and download throughput of one tiered partition against an S3 stand-in with latency.

Starts the given kastle binary, fills a topic, enables tiering, and consumes the topic once no record is local.
The stand-in keeps objects in files and checks no signatures, so that it leaves the CPU to the broker.
"""
import argparse
import collections
import contextlib
import http.server
import os
import socket
import struct
import subprocess
import tempfile
import threading
import time
import urllib.parse
import uuid

RECORD_BYTES = 10_000
TIMEOUT_S = 900


class S3(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, directory, latency):
        super().__init__(("127.0.0.1", 0), Handler)
        self.directory, self.latency = directory, latency
        self.objects, self.uploads = {}, {}  # Each object is a list of (file, size).
        self.counts = collections.Counter()
        self.first_segment = self.last_manifest = None


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def setup(self):
        super().setup()
        self.server.counts["connections"] += 1

    def reply(self, status, body="", length=None, headers=()):
        self.send_response(status)
        for name, value in [("Content-Length", length or len(body)), ("ETag", '"0"'), *headers]:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body.encode())

    def receive(self):
        size = left = int(self.headers.get("Content-Length", 0))
        path, buffer = os.path.join(self.server.directory, uuid.uuid4().hex), memoryview(bytearray(1 << 20))
        with open(path, "wb") as file:
            while left and (count := self.rfile.readinto(buffer[:left])):
                left -= file.write(buffer[:count])
        return path, size

    def serve(self):
        s3, url = self.server, urllib.parse.urlparse(self.path)
        key = urllib.parse.unquote(url.path)[len("/bucket/"):]
        query = dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True))
        s3.counts["LIST" if "list-type" in query else self.command] += 1
        if key.endswith(".segment") and s3.first_segment is None:
            s3.first_segment = time.monotonic()
        body = self.receive() if self.command in ("PUT", "POST") else None
        time.sleep(s3.latency)
        if "list-type" in query:
            prefix, details = query["prefix"], "<Size>0</Size><LastModified>2026-01-01T00:00:00Z</LastModified>"
            keys = [key for key in sorted(s3.objects) if key.startswith(prefix)]
            keys = [key for key in keys if "delimiter" not in query or "/" not in key[len(prefix):]]
            rows = "".join(f"<Contents><Key>{key}</Key>{details}</Contents>" for key in keys)
            self.reply(200, f"<ListBucketResult>{rows}</ListBucketResult>")
        elif "uploads" in query:
            s3.uploads[key] = {}
            self.reply(200, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
        elif "partNumber" in query:
            s3.uploads[key][int(query["partNumber"])] = body
            self.reply(200)
        elif self.command == "POST":
            s3.objects[key] = [part for _, part in sorted(s3.uploads.pop(key).items())]
            self.reply(200, "<CompleteMultipartUploadResult><ETag>0</ETag></CompleteMultipartUploadResult>")
        elif self.command == "PUT":
            s3.objects[key] = [body]
            if key.endswith(".manifest"):
                s3.last_manifest = time.monotonic()
            self.reply(200)
        elif self.command == "DELETE":
            s3.objects.pop(key, None)
            self.reply(204)
        elif key in s3.objects:
            self.send_object(s3.objects[key])
        else:
            self.reply(404, "<Error><Code>NoSuchKey</Code></Error>")

    def send_object(self, parts):
        start, total = 0, sum(size for _, size in parts)
        if wanted := self.headers.get("Range"):
            start, last = map(int, wanted[len("bytes="):].split("-"))
            end = min(last + 1, total)
            self.reply(206, length=end - start, headers=[("Content-Range", f"bytes {start}-{end - 1}/{total}")])
        else:
            end = total
            self.reply(200, length=total)
        for path, size in parts:
            if max(start, 0) < min(end, size):
                with open(path, "rb") as file:
                    self.connection.sendfile(file, max(start, 0), min(end, size) - max(start, 0))
            start, end = start - size, end - size

    do_GET = do_PUT = do_POST = do_DELETE = serve


def consume(port, end):
    """Fetches up to offset `end` with Fetch v4 and the Java consumer's default sizes. Returns the bytes."""
    offset, total, deadline = 0, 0, time.monotonic() + TIMEOUT_S
    with socket.create_connection(("127.0.0.1", port)) as connection, connection.makefile("rb") as reader:
        while offset < end:
            assert time.monotonic() < deadline, f"the consumer is stuck at offset {offset}"
            request = struct.pack(">hhih iiiib ih1s iiqi", 1, 4, 0, 0, -1, 500, 1, 50 << 20, 0, 1, 1, b"t", 1, 0, offset, 1 << 20)
            connection.sendall(struct.pack(">i", len(request)) + request)
            response, head = reader.read(struct.unpack(">i", reader.read(4))[0]), struct.Struct(">iiih1siihqqii")
            assert (error := head.unpack_from(response)[7]) == 0, f"Fetch failed with error {error}"
            at = head.size
            while at + 27 <= len(response):
                base, length, last_delta = struct.unpack_from(">qi11xi", response, at)
                if (at := at + 12 + length) <= len(response):
                    assert base == offset, f"expected offset {offset}, got {base}"
                    offset, total = base + last_delta + 1, total + 12 + length
    return total


def free_ports(count):
    with contextlib.ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def wait_for(what, condition):
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.5)


def usage(pid):
    """Returns the CPU seconds of a process, and its peak memory in MiB since the last call."""
    with open(f"/proc/{pid}/stat") as stat, open(f"/proc/{pid}/status") as status:
        cpu = sum(map(int, stat.read().rsplit(")")[-1].split()[11:13])) / os.sysconf("SC_CLK_TCK")
        peak = next(int(line.split()[1]) for line in status if line.startswith("VmHWM")) >> 10
    with contextlib.suppress(OSError), open(f"/proc/{pid}/clear_refs", "w") as reset:
        reset.write("5")
    return cpu, peak


def measure(options, s3, port, pid):
    def kastle(*arguments):
        command = [options.kastle, *arguments, "-b", f"127.0.0.1:{port}"]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout

    records = options.megabytes * 1_000_000 // RECORD_BYTES
    kastle("topics", "create", "t", "-p", "1", "-c", f"segment.bytes={options.segment_mib << 20}")
    with subprocess.Popen([options.kastle, "produce", "t", "-b", f"127.0.0.1:{port}"], stdin=subprocess.PIPE) as producer:
        for _ in range(records // 100):
            producer.stdin.write((b"x" * RECORD_BYTES + b"\n") * 100)
    assert producer.returncode == 0, "cannot produce"
    os.sync()

    def report(phase, seconds, cpu_before):
        cpu, peak = usage(pid)
        requests = ", ".join(f"{count} {name}" for name, count in sorted(s3.counts.items()))
        print(f"{phase:8} {options.megabytes / seconds:6.0f} MB/s  {seconds:5.1f} s  broker: {cpu - cpu_before:.1f} s of CPU, "
              f"{peak} MiB at most  ({requests})")
        s3.counts.clear()
        return cpu

    cpu, _ = usage(pid)
    kastle("topics", "alter", "t", "--set", "remote.storage.enable=true", "--set", "local.retention.ms=1")
    wait_for("the upload", lambda: kastle("topics", "offsets", "t").split()[-3] == str(records))
    cpu = report("upload", s3.last_manifest - s3.first_segment, cpu)
    start = time.monotonic()
    assert consume(port, records) >= records * RECORD_BYTES
    report("download", time.monotonic() - start, cpu)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kastle", help="the binary to measure")
    parser.add_argument("--megabytes", type=int, default=2000, help="size of the topic (default 2000)")
    parser.add_argument("--segment-mib", type=int, default=1024, help="segment.bytes in MiB (default 1024)")
    parser.add_argument("--latency-ms", type=int, default=50, help="delay of each response (default 50)")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        s3, (port, controller) = S3(directory, options.latency_ms / 1000), free_ports(2)
        threading.Thread(target=s3.serve_forever, daemon=True).start()
        with open(config := f"{directory}/server.properties", "w") as file:
            file.write(f"""process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{controller}
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
controller.listener.names=CONTROLLER
log.dirs={directory}/data
http.listener=
remote.log.manager.task.interval.ms=500
remote.log.storage.system.enable=true
remote.log.storage.location=s3://bucket/tier
remote.log.storage.s3.endpoint=http://127.0.0.1:{s3.server_port}
remote.log.storage.s3.access.key.id=key
remote.log.storage.s3.secret.access.key=secret
""")
        quiet = dict(env={"KASTLE_LOG": "error"}, stdout=subprocess.DEVNULL)
        subprocess.run([options.kastle, "storage", "format", "-t", "AAAAAAAAQACAAAAAAAAAAA", "-c", config], check=True, **quiet)
        with subprocess.Popen([options.kastle, "start", config], **quiet) as broker:
            try:
                listing = [options.kastle, "topics", "list", "-b", f"127.0.0.1:{port}"]
                wait_for("the broker", lambda: broker.poll() or not subprocess.run(listing, capture_output=True).returncode)
                measure(options, s3, port, broker.pid)
            finally:
                broker.kill()


if __name__ == "__main__":
    main()
