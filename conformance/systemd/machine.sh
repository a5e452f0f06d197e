#!/usr/bin/env bash
# Creates a minimal Debian system in the given directory: its files in root/, and its kernel in vmlinuz. The kernel has
# NVMe and ext4 built in, so it needs no initramfs. A root shell listens on the second serial port.
set -euo pipefail
mkdir -p "$1"
cd "$1"
if [ -n "$(ls -A)" ] && [ ! -e debootstrap.log ]; then
	echo "$1 has files that this script has not created; name another directory" >&2
	exit 1
fi
rm -rf root boot
debootstrap --variant=minbase --include=systemd,systemd-sysv,dbus,mosquitto-clients bookworm root >debootstrap.log
rm -rf root/var/cache/apt/archives/*.deb root/var/lib/apt/lists/*_*
echo 'broker' >root/etc/hostname
echo '127.0.0.1 localhost broker' >root/etc/hosts
cat >root/etc/systemd/system/test-shell.service <<'UNIT'
[Unit]
After=multi-user.target

[Service]
ExecStart=/bin/sh -c 'exec </dev/ttyS1 >/dev/ttyS1 2>&1; stty raw -echo; echo "@@ 0"; cat | bash'

[Install]
WantedBy=graphical.target
UNIT
systemctl --root=root enable test-shell.service
systemctl --root=root mask getty.target serial-getty@ttyS0.service apt-daily.timer apt-daily-upgrade.timer e2scrub_reap.service
kernel=$(apt-cache depends linux-image-cloud-amd64 | awk '/Depends/ { print $2 }')
apt-get download "$kernel"
dpkg-deb --fsys-tarfile "$kernel"_*.deb | tar x ./boot
mv boot/vmlinuz-* vmlinuz
rm -r boot "$kernel"_*.deb
