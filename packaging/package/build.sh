#!/usr/bin/env bash
# Packs the programs of one architecture. A FORMAT is deb, rpm, tar, or darwin or windows for the client in build/FORMAT-ARCH.
# The manual pages come from the programs in bin/.
#
#   build.sh VERSION NFPM ARCH PROGRAMS_DIRECTORY TARGET_DIRECTORY FORMAT...
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# The version of a package begins with a digit and has no hyphen. A commit without a tag sorts below all
# releases, and a release candidate below its release.
version=${1#v}
[[ $version == [0-9]*.* ]] || version=0.0.0+git.$version
version=${version/-rc/\~rc}
version=${version//-/.}
nfpm=$2 arch=$3 programs=$4 target=$5
shift 5
declare -rA rpm_arch=([amd64]=x86_64 [arm64]=aarch64)

# The programs need the newest version of the C library that one of their symbols names.
glibc=$(readelf --version-info "$programs"/berth* "$programs"/runtime/* | sed -n 's/.*Name: GLIBC_\([0-9.]*\) .*/\1/p' | sort --version-sort | tail -n 1)
if ! printf '%s\n' "$glibc" "${MAX_GLIBC:-$glibc}" | sort --check=quiet --version-sort; then
	echo "build.sh: the $arch binaries require glibc $glibc, but releases must run on $MAX_GLIBC. Build on Debian 12" >&2
	exit 1
fi

# The packages copy the modes of the files, which must not depend on the umask of the builder.
umask 022
chmod -R go+rX "$programs"

rm -rf build/package
mkdir -p build/package/man1 build/package/man8 "$target"
GOARCH=$arch CGO_ENABLED=1 bash packaging/package/licenses.sh build/package/licenses
bin/berth man build/package/man1
bin/berthd man build/package/man8
gzip --best --no-name build/package/man1/* build/package/man8/*
bin/berth completion bash >build/package/berth.bash
bin/berth completion zsh >build/package/_berth
bin/berth completion fish >build/package/berth.fish

export BERTH_VERSION=$version BERTH_ARCH=$arch BERTH_PROGRAMS=$programs BERTH_GLIBC=$glibc
for format; do
	case $format in
	deb) "$nfpm" package --config packaging/nfpm.yaml --packager deb --target "$target/berth_${version}_$arch.deb" ;;
	rpm) "$nfpm" package --config packaging/nfpm.yaml --packager rpm --target "$target/berth-$version-1.${rpm_arch[$arch]}.rpm" ;;
	tar)
		name=berth_${version}_linux_$arch
		tar --create --gzip --file "$target/$name.tar.gz" --owner=0 --group=0 --transform "s|^|$name/|" \
			--directory "$PWD/$programs" berthd berth berth-helper runtime --directory "$PWD/build/package" licenses
		;;
	darwin)
		name=berth_${version}_darwin_$arch
		tar --create --gzip --file "$target/$name.tar.gz" --owner=0 --group=0 --transform "s|^|$name/|" \
			--directory "$PWD/build/darwin-$arch" berth --directory "$PWD/build/package" licenses
		;;
	windows)
		name=berth_${version}_windows_$arch
		mkdir "build/package/$name"
		cp -r "build/windows-$arch/berth.exe" build/package/licenses "build/package/$name/"
		(cd build/package && zip --quiet --recurse-paths "$name.zip" "$name")
		mv "build/package/$name.zip" "$target/"
		;;
	esac
done
