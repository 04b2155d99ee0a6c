"""redis-py's clients of a cluster, blocking and asynchronous, count up until standard input ends: cluster.py HOST:PORT

An answered increment must never be lost, whatever happens to the nodes meanwhile.
"""

import asyncio
import faulthandler
import sys
import threading
import time

import redis
from redis.asyncio.cluster import RedisCluster as AsyncCluster
from redis.cluster import RedisCluster

host, port = sys.argv[1].rsplit(":", 1)
PATIENCE = 60
CALL_TIMEOUT = 20
# Seconds between two rounds, which leave the processors to the nodes.
PAUSE = 0.02
ended = threading.Event()


def errors():
    return (redis.RedisError, OSError, asyncio.TimeoutError)


def count(name):
    """Three counters of one page, which are in three slots."""
    client = RedisCluster(host=host, port=int(port), socket_timeout=5)
    counts = dict.fromkeys([f"{name}:{part}" for part in ("visits", "likes", "shares")], 0)
    last = time.monotonic()
    while not ended.is_set():
        for key in counts:
            try:
                value = client.incr(key)
            except errors():
                assert time.monotonic() - last < PATIENCE, "the cluster does not come back"
                continue
            assert value > counts[key], f"{key}: {value} after {counts[key]}"
            counts[key], last = value, time.monotonic()
        time.sleep(PAUSE)
    for key, value in counts.items():
        assert value > 0 and int(client.get(key)) >= value, f"{key}: {client.get(key)}, was {value}"


async def count_async():
    """As above, in a pipeline."""
    client = AsyncCluster(host=host, port=int(port), socket_timeout=5)
    keys = [f"async:{number}" for number in range(5)]
    counts = [0] * len(keys)
    last = time.monotonic()
    while not ended.is_set():
        pipeline = client.pipeline()
        for key in keys:
            pipeline.incr(key)
        try:
            values = await asyncio.wait_for(pipeline.execute(raise_on_error=False), CALL_TIMEOUT)
        except errors():
            assert time.monotonic() - last < PATIENCE, "the cluster does not come back"
            continue
        for number, value in enumerate(values):
            if isinstance(value, int):
                assert value > counts[number], f"{keys[number]}: {value} after {counts[number]}"
                counts[number], last = value, time.monotonic()
        await asyncio.sleep(PAUSE)
    for key, value in zip(keys, counts, strict=True):
        assert value > 0 and int(await client.get(key)) >= value, f"{key}: was {value}"
    await client.aclose()


failed = []


def run(work):
    try:
        work()
    except BaseException as error:  # The main thread has to know.
        failed.append(error)
        raise


threads = [threading.Thread(target=run, args=(lambda: count("page"),)),
           threading.Thread(target=run, args=(lambda: asyncio.run(count_async()),))]
for thread in threads:
    thread.start()
print("ready", flush=True)
sys.stdin.read()
ended.set()
faulthandler.dump_traceback_later(2 * PATIENCE, exit=True)
for thread in threads:
    thread.join()
sys.exit(1 if failed else 0)
