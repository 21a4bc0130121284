#!/bin/sh
# Runs after the deb or rpm is installed or upgraded. It does not start a stopped service: a node of a cluster needs its
# configuration before it first writes a data directory.
set -e

if command -v systemd-sysusers >/dev/null; then
  systemd-sysusers stint.conf
elif ! getent passwd stint >/dev/null; then
  useradd --system --user-group --home-dir /var/lib/stint --shell /usr/sbin/nologin stint
fi

# A link there is a mask, which is meant to hide the unit.
if [ -f /etc/systemd/system/stint.service ] && ! [ -L /etc/systemd/system/stint.service ]; then
  echo "stint: /etc/systemd/system/stint.service hides the unit of this package. Move your changes into a drop-in" >&2
  echo "(systemctl edit stint), delete that file, and run: systemctl reenable stint && systemctl restart stint" >&2
fi

if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
  # Debian's wrapper obeys policy-rc.d. A first installation restarts too: it may have replaced a binary installed by hand.
  invoke=$(command -v deb-systemd-invoke || echo systemctl)
  if systemctl is-active --quiet stint.service; then
    "$invoke" restart stint.service || echo "stint: the service did not restart. See: journalctl -u stint" >&2
  else
    echo "To start stint now and at every boot: systemctl enable --now stint"
  fi
fi
