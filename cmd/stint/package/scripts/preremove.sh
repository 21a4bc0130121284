#!/bin/sh
# Stops the service when the package is removed, but not when it is upgraded. dpkg says "remove", and rpm gives the
# number of versions that will remain.
set -e

case $1 in
remove | 0)
  if [ -d /run/systemd/system ]; then
    echo "stint: stopping and disabling the service. Its data stays in /var/lib/stint."
    "$(command -v deb-systemd-invoke || echo systemctl)" stop stint.service
  fi
  if command -v systemctl >/dev/null; then
    systemctl disable stint.service || true
  fi
  ;;
esac
