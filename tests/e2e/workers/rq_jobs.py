"""RQ with its default settings. Arguments and input: see tests/e2e/tests/workers.rs."""

import sys
from pathlib import Path

from redis import Redis
from rq import Queue
from rq.cli import main

if sys.argv[1:]:
    main(["worker", "--url", sys.argv[1]])
else:
    for line in sys.stdin:
        url, path = line.rstrip().split(" ", 1)
        with Redis.from_url(url) as connection:
            Queue(connection=connection).enqueue(Path(path).touch)
