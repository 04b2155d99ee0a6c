"""Increments a key for ever with a library's default settings. Arguments and output: see tests/tests/client_restarts/counter.rs."""

import asyncio
import sys
import time

library, host, port = sys.argv[1], sys.argv[2], int(sys.argv[3])
pause = int(sys.argv[4]) / 1000


def count(client):
    while True:
        try:
            print(client.incr(library), flush=True)
        except Exception as error:
            print(repr(error), flush=True)
        time.sleep(pause)


async def count_async(client):
    while True:
        try:
            print(await client.incr(library), flush=True)
        except Exception as error:
            print(repr(error), flush=True)
        await asyncio.sleep(pause)


async def count_with_glide():
    from glide import GlideClient, GlideClientConfiguration, Logger, LogLevel, NodeAddress

    # Its log would go to stdout.
    Logger.init(LogLevel.OFF)
    await count_async(await GlideClient.create(GlideClientConfiguration([NodeAddress(host, port)])))


if library == "redis-py":
    import redis

    count(redis.Redis(host=host, port=port))
elif library == "redis-py-asyncio":
    import redis.asyncio

    asyncio.run(count_async(redis.asyncio.Redis(host=host, port=port)))
elif library == "valkey-py":
    import valkey

    count(valkey.Valkey(host=host, port=port))
elif library == "valkey-glide":
    asyncio.run(count_with_glide())
else:
    sys.exit(f"unknown library {library}")
