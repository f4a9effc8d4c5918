"""Django's cache: its calls with many keys are MGET, DEL, and MSET with EXPIRE in one MULTI."""

import os

from django.conf import settings
from django.core.cache import cache


def main() -> None:
    backend = "django.core.cache.backends.redis.RedisCache"
    location = os.environ["SERVER_URL"]
    settings.configure(CACHES={"default": {"BACKEND": backend, "LOCATION": location}})

    pages = {f"page:{number}": {"title": f"Page {number}"} for number in range(100)}
    names = list(pages)
    assert cache.set_many(pages, timeout=600) == []
    assert cache.get_many([*names, "absent"]) == pages
    cache.delete_many(names[:50])
    assert list(cache.get_many(names)) == names[50:]

    assert cache.add("visits", 1)
    assert not cache.add("visits", 5)
    assert cache.incr("visits", 2) == 3
    assert cache.touch("visits", None)
    assert cache.get_or_set("visits", 0) == 3
    cache.set_many({name: "stale" for name in names[50:60]}, timeout=0)
    assert list(cache.get_many(names)) == names[60:]

    cache.clear()
    assert cache.get_many([*names, "visits"]) == {}
    print("django: 101 keys")


if __name__ == "__main__":
    main()
