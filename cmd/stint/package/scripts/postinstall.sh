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

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true
case $(systemctl show --value --property ActiveState stint.service) in
active | activating | reloading)
  # dpkg has given up an upgrade or a removal, and the running binary is still the installed one.
  case ${1-} in abort-*) exit 0 ;; esac
  if [ "$(systemctl show --value --property LoadState stint.service)" = masked ]; then
    echo "stint: the service is masked, so it still runs the previous binary. Run: systemctl unmask stint && systemctl restart stint" >&2
  # Debian's wrapper obeys policy-rc.d. A first installation restarts too: it may have replaced a binary installed by hand.
  elif ! "$(command -v deb-systemd-invoke || echo systemctl)" restart stint.service; then
    # Nobody reads the output of an unattended upgrade that succeeds.
    echo "stint: the service did not restart. See: journalctl -u stint" >&2
    exit 1
  fi
  ;;
failed) echo "stint: the service has failed and is not running. See: journalctl -u stint" >&2 ;;
*) echo "stint is not running. To start it now and at every boot: systemctl enable --now stint" ;;
esac
