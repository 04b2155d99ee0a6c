"""Uses the server at a URL as Django's cache, with default settings. Leaves 300 keys."""

import sys

from django.conf import settings

settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": sys.argv[1]}})

from django.core.cache import cache  # noqa: E402

pages = [f"page:{number}" for number in range(299)]
users = [f"user:{number}" for number in range(200)]
cache.clear()
assert cache.keys("*") == []
for key in pages + users:
    cache.set(key, key)
cache.set("largest", "x" * 10_000)
# A scan may return a key twice.
assert cache.delete_pattern("user:*") >= len(users)
assert cache.get_many(pages + users) == {key: key for key in pages}
assert len(cache.keys("*")) == 300
