#!/usr/bin/env bash
# Builds the release into dist/ (or $OUT): a tar.gz archive for each platform, deb and rpm packages for Linux, the SDK
# packages, the files from packaging/assets.sh, and checksums. Set TARGETS to build less, for example TARGETS="linux/amd64".
# The target sdk needs npm and flit.
set -euo pipefail
cd "$(dirname "$0")/.."
version=$(cat VERSION)
targets=${TARGETS:-sdk linux/amd64 linux/arm64 linux/arm darwin/amd64 darwin/arm64}
out=${OUT:-dist}
# OUT may have been inherited from another program, so only an earlier result of this script is replaced.
mark=$out/.made-by-dist
if [ -e "$mark" ]; then
	rm -rf "$out"
elif [ -e "$out" ] && [ -n "$(ls -A "$out")" ]; then
	echo "dist: $out has files that this script has not created; remove them, or set OUT to another directory" >&2
	exit 1
fi
mkdir -p "$out/stage"
touch "$mark"
out=$(cd "$out" && pwd)
tools/licences.sh >"$out/stage/THIRD-PARTY-LICENCES"
# A host binary generates the example configuration, man page and completions. It uses the release flags in order to
# share the build cache. Releases are stripped, so the compiler need not spend time on debug information.
CGO_ENABLED=0 go build -trimpath -gcflags=all=-dwarf=false -o "$out/stage/host" .
"$out/stage/host" config example >"$out/stage/lacewing.conf"
# The packages install the short example, without the key that their systemd unit overrides.
"$out/stage/host" config example --short |
	sed 's|^# node\.data_dir = .*|## The service sets node.data_dir. To move the data, see /usr/share/doc/lacewing/docs/guides/data-directory.md|' >"$out/stage/service.conf"
"$out/stage/host" manual | gzip -9n >"$out/stage/lacewing.1.gz"
for shell in bash zsh fish; do
	"$out/stage/host" completion "$shell" >"$out/stage/completion.$shell"
done
gzip -9nc CHANGELOG.md >"$out/stage/changelog.gz"
# Copy README.md, the manual and every file that they link to, preserving relative paths.
mkdir "$out/stage/doc"
for page in README.md docs/*.md docs/*/*.md; do
	echo "$page"
	sed -n 's/](\([^)]*\))/\n](\1\n/gp' "$page" | sed -n 's/^](\([^#:]*\).*/\1/p' | while read -r link; do
		[ -z "$link" ] || realpath --relative-to=. "$(dirname "$page")/$link"
	done
done | sort -u | while read -r file; do
	[ ! -e "$file" ] || cp -r --parents "$file" "$out/stage/doc/"
done
chmod 640 "$out/stage/lacewing.conf" # it will contain secrets
go build -C tools/gen -o "$out/stage/nfpm" github.com/goreleaser/nfpm/v2/cmd/nfpm
for target in $targets; do
	if [ "$target" = sdk ]; then
		for language in go typescript python; do
			tools/sdk/build.sh "$language" "$out"
		done
		continue
	fi
	os=${target%/*} arch=${target#*/}
	label=$arch
	[ "$arch" = arm ] && label=armv6
	name=lacewing_${version}_${os}_${label}
	echo "dist: $name"
	mkdir -p "$out/stage/$name"
	CGO_ENABLED=0 GOOS=$os GOARCH=$arch GOARM=6 go build -trimpath -gcflags=all=-dwarf=false -ldflags '-s -w' -o "$out/stage/$name/lacewing" .
	cp -r "$out/stage/doc/." LICENSE NOTICE packaging/lacewing.service "$out/stage/lacewing.conf" "$out/stage/THIRD-PARTY-LICENCES" "$out/stage/lacewing.1.gz" "$out/stage/$name/"
	for link in emqx_ctl emqttd_ctl emq_ctl; do
		ln -s lacewing "$out/stage/$name/$link"
	done
	tar -C "$out/stage" --owner=0 --group=0 --numeric-owner --sort=name -czf "$out/$name.tar.gz" "$name"
	if [ "$os" = linux ]; then
		pkgarch=$arch
		[ "$arch" = arm ] && pkgarch=arm6
		for packager in deb rpm; do
			ARCH=$pkgarch VERSION=$version BIN="$out/stage/$name/lacewing" STAGE="$out/stage" \
				"$out/stage/nfpm" package --config packaging/nfpm.yaml --packager "$packager" --target "$out/" >/dev/null
		done
	fi
done
rm -rf "$out/stage"
packaging/assets.sh "$out"
(cd "$out" && sha256sum -- * >SHA256SUMS)
ls -l "$out"
