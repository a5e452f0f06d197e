# The long runs. The Makefile includes this file, so paths are relative to the root of the repository.
.PHONY: soak soak-fleet soak-kubernetes soak-systemd soak-arm

# soak runs the long fault tests: hundreds of crashes of single nodes and clusters, 200 node losses, a restart with a million
# messages, and the mutation tests.
soak:
	conformance/soak.sh

# soak-fleet runs 3,000 devices of two tenants against three nodes behind HAProxy for two hours. It has node and network faults,
# while a third tenant fills its quota and the stores. It needs root for its network namespaces. SOAK_FLAGS are passed to the test.
soak-fleet: setup
	go mod download
	PATH=$$PATH:/usr/sbin go test -tags integration -v -count=1 -timeout 0 ./conformance/fleet -duration 2h $(SOAK_FLAGS)

# soak-kubernetes runs the Helm chart through upgrades, evictions and a restore. It uses the control plane of the release
# KUBERNETES from conda-forge. It needs root for a network namespace of its own. SOAK_FLAGS are passed to the test.
KUBERNETES ?= 1.33
KUBERNETES_DIR ?= $(CURDIR)/bin/.conda/envs/kubernetes-$(KUBERNETES)
soak-kubernetes:
	test -d $(KUBERNETES_DIR) || micromamba create -y -q -p $(KUBERNETES_DIR) --override-channels -c conda-forge kubernetes-server=$(KUBERNETES) kubernetes-helm etcd
	PATH=$$PATH:$(KUBERNETES_DIR)/bin:/usr/sbin go test -tags integration -vet=off -v -count=1 -timeout 1h -exec 'unshare --net' ./conformance/kubernetes \
		-programs $(KUBERNETES_DIR)/bin $(SOAK_FLAGS)

# soak-systemd tests the Debian package in QEMU: an installation, reloads, upgrades, a reboot and a power
# loss. It needs root, qemu-system-x86 and debootstrap. SOAK_FLAGS are passed to the test.
DEBIAN_DIR ?= $(CURDIR)/bin/debian
soak-systemd:
	test -f $(DEBIAN_DIR)/vmlinuz || conformance/systemd/machine.sh $(DEBIAN_DIR)
	OUT=bin/soak-dist TARGETS=linux/amd64 tools/dist.sh
	go test -tags integration -vet=off -v -count=1 -timeout 1h ./conformance/systemd -machine $(DEBIAN_DIR) \
		-package $(CURDIR)/bin/soak-dist/*.deb $(SOAK_FLAGS)

# soak-arm runs the binaries of the ARMv6 and arm64 packages through the quick start, which includes a crash. It needs qemu-user,
# and root for a network namespace of its own.
soak-arm:
	OUT=bin/soak-dist TARGETS='linux/arm linux/arm64' tools/dist.sh
	unshare --net conformance/arm.sh bin/soak-dist/*_armhf.deb qemu-arm -cpu arm1176
	unshare --net conformance/arm.sh bin/soak-dist/*_arm64.deb qemu-aarch64 -cpu cortex-a53
