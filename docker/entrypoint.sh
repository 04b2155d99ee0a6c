#!/bin/sh
# What images of Redis accept: options without the program's name.
set -eu

case "${1:-}" in
-* | *.conf) set -- redis-server "$@" ;;
esac

exec "$@"
