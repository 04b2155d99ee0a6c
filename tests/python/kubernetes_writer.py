"""Appends to lists with redis-py's default settings until standard input ends, and reports as the scenarios' own writers do."""

import collections
import json
import select
import sys
import time

import redis

KIND, HOST, PASSWORD, *AUTHORITY = sys.argv[1:]
options = {"password": PASSWORD} | ({"ssl": True, "ssl_ca_certs": AUTHORITY[0]} if AUTHORITY else {})
if KIND == "Sentinel":
    client = redis.Sentinel([(HOST, 26379)], sentinel_kwargs=options, **options).master_for("mymaster")
else:
    client = getattr(redis, KIND)(HOST, 6379, **options)
keys = [f"py:{KIND}:{time.time()}:{number}" for number in range(8)]
# The nodes look each other up before all pods have an address, so DNS may deny a pod's name for 30 s after an installation.
deadline = time.monotonic() + 60
while True:
    try:
        client.ping()
        break
    except redis.ConnectionError:
        if time.monotonic() > deadline:
            raise
        time.sleep(0.2)
print("writing", flush=True)
acknowledged, errors, pause, last, number = [], collections.Counter(), (0, 0), time.time(), 0
while not select.select([sys.stdin], [], [], 0.02)[0]:
    number += 1
    try:
        client.rpush(keys[number % 8], number)
    except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
        errors[f"{time.strftime('%T')} {error!r}"] += 1
    else:
        acknowledged.append(number)
    now = time.time()
    pause = max(pause, (int((now - last) * 1000), int(now * 1000)))
    last = now if acknowledged[-1:] == [number] else last
found = collections.Counter(int(value) for key in keys for value in client.lrange(key, 0, -1))
lost, doubled = sum(number not in found for number in acknowledged), sum(count > 1 for count in found.values())
print(json.dumps({"acknowledged": len(acknowledged), "lost": lost, "doubled": doubled, "errors": errors, "pause": pause}))
