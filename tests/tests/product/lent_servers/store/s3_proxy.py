"""A proxy before an S3 server. It logs each request to requests.log, delays it, and with `flaky` refuses every other try.

With `secretive` it answers 403 for a missing key, as servers do for keys that may not list the whole bucket.

Usage: s3_proxy.py ADDRESS PORT SERVER_PORT DELAY_MS [flaky] [secretive]
"""

import asyncio
import collections
import re
import sys

ADDRESS = sys.argv[1]
PORT, SERVER_PORT, DELAY_MS = map(int, sys.argv[2:5])
IS_FLAKY = "flaky" in sys.argv[5:]
IS_SECRETIVE = "secretive" in sys.argv[5:]
tries: collections.Counter[str] = collections.Counter()


async def copy_answers(server: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
    while data := await server.read(1 << 16):
        if IS_SECRETIVE:
            # The body keeps the length that its header has announced.
            data = data.replace(b"HTTP/1.1 404 Not Found", b"HTTP/1.1 403 Forbidden")
            data = data.replace(b"NoSuchKey", b"Forbidden")
        client.write(data)
        await client.drain()
    client.close()


async def serve(requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
    answers, server = await asyncio.open_connection(ADDRESS, SERVER_PORT)
    copying = asyncio.create_task(copy_answers(answers, client))
    try:
        while True:
            head = (await requests.readuntil(b"\r\n\r\n")).decode()
            length = re.search(r"content-length: (\d+)", head, re.IGNORECASE)
            body = await requests.readexactly(int(length[1]) if length else 0)
            request = re.sub(r"X-Amz-[^&]*&?", "", head.split(" HTTP/")[0])
            tries[request] += 1
            with open("requests.log", "a") as log:
                print(request, file=log)
            await asyncio.sleep(DELAY_MS / 1000)
            if IS_FLAKY and tries[request] % 2 == 1:
                client.write(b"HTTP/1.1 503 Slow Down\r\ncontent-length: 0\r\n\r\n")
                continue
            server.write(head.encode())
            for start in range(0, len(body), 1 << 18):
                server.write(body[start : start + (1 << 18)])
                await server.drain()
    except (asyncio.IncompleteReadError, ConnectionError):
        copying.cancel()
        server.close()
        client.close()


async def main() -> None:
    listener = await asyncio.start_server(serve, ADDRESS, PORT, backlog=512)
    await listener.serve_forever()


asyncio.run(main())
