"""Adds Amazon MSK's IAM login to a plaintext listener, and verifies each token with botocore.

Arguments: the port to listen on, the listener's port, and a PEM file with the key and the certificate.
"""

import asyncio
import base64
import contextlib
import ssl
import struct
import sys
from datetime import UTC, datetime
from urllib.parse import parse_qsl, urlsplit

from botocore.auth import SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

REGION = "eu-west-1"
CREDENTIALS = Credentials("key", "s3cret-key", "session/token+=")
SASL_HANDSHAKE, SASL_AUTHENTICATE = 17, 36
SASL_AUTHENTICATION_FAILED = 58
SESSION_MS = 2_000


def is_valid(token: bytes) -> bool:
    url = urlsplit(base64.urlsafe_b64decode(token + b"==").decode())
    query = dict(parse_qsl(url.query))
    signature = query.pop("X-Amz-Signature")
    del query["User-Agent"]
    request = AWSRequest("GET", f"https://kafka.{REGION}.amazonaws.com/", params=query)
    request.context["timestamp"] = query["X-Amz-Date"]
    signer = SigV4QueryAuth(CREDENTIALS, "kafka-cluster", REGION)
    text = signer.string_to_sign(request, signer.canonical_request(request))
    age = datetime.now(UTC) - datetime.fromisoformat(query["X-Amz-Date"])
    return (
        signature == signer.signature(text, request)
        and url.hostname == f"kafka.{REGION}.amazonaws.com"
        and query["Action"] == "kafka-cluster:Connect"
        and query["X-Amz-Credential"] == signer.scope(request)
        and query["X-Amz-Security-Token"] == CREDENTIALS.token
        and abs(age.total_seconds()) < int(query["X-Amz-Expires"]) <= 900
    )


async def receive(reader: asyncio.StreamReader, api_key: int) -> bytes:
    request = await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
    assert int.from_bytes(request[:2]) == api_key
    return request


def respond(writer: asyncio.StreamWriter, request: bytes, body: bytes) -> None:
    writer.write(struct.pack(">i", 4 + len(body)) + request[4:8] + body)


async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer):
        while data := await reader.read(1 << 16):
            writer.write(data)
            await writer.drain()


async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError, EOFError):
        request = await receive(reader, SASL_HANDSHAKE)
        assert request.endswith(b"OAUTHBEARER")
        respond(writer, request, struct.pack(">hih11s", 0, 1, 11, b"OAUTHBEARER"))
        request = await receive(reader, SASL_AUTHENTICATE)
        token = request.split(b"auth=Bearer ")[1].split(b"\x01")[0]
        error = 0 if is_valid(token) else SASL_AUTHENTICATION_FAILED
        respond(writer, request, struct.pack(">hhiq", error, -1, 0, SESSION_MS))
        if not error:
            theirs, ours = await asyncio.open_connection("localhost", sys.argv[2])
            await asyncio.gather(copy(reader, ours), copy(theirs, writer))


async def main() -> None:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(sys.argv[3])
    async with await asyncio.start_server(serve, "127.0.0.1", sys.argv[1], ssl=tls):
        print("listening", flush=True)
        # The test closes the pipe when it ends.
        await asyncio.to_thread(sys.stdin.read)


asyncio.run(main())
