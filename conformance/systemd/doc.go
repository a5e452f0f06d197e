// Package systemd runs the deb package under a real systemd, on Debian in QEMU. Start it with "make soak-systemd".
package systemd
