#!/bin/sh
# Installs berth on this machine, or upgrades or downgrades it to this release. The script never prompts, and does
# nothing if this version is already installed.
#
#   sh install.sh [--client] [DIRECTORY|URL]
#   sh install.sh PACKAGE
#
# The argument is the location of SHA256SUMS and the packages (default: this script's directory).
# --client installs only the CLI, to ~/.local/bin (/usr/local/bin for root). It's implied on macOS and in Git Bash on
# Windows.
#
# "make install" passes a PACKAGE, a .deb or .rpm file. It's always installed, because builds of a checkout with
# uncommitted changes all have the same version, and a later commit's hash may sort below an earlier one's.
set -eu

fail() {
	echo "install.sh: $*" >&2
	exit 1
}

# find_machine sets system, machine and arch.
find_machine() {
	case $(uname -s) in
	Darwin) system=darwin ;;
	MINGW* | MSYS* | CYGWIN*) system=windows ;;
	*) system=linux ;;
	esac
	machine=$(uname -m)
	case $machine in
	x86_64) arch=amd64 ;;
	aarch64 | arm64) arch=arm64 ;;
	*) fail "unsupported architecture $machine (berth supports x86_64 and aarch64)" ;;
	esac
}

# check_glibc says plainly what the package manager would report as an unmet dependency. 2.34 is MAX_GLIBC in the Makefile.
check_glibc() {
	glibc=$(getconf GNU_LIBC_VERSION 2>/dev/null) || return 0
	case $glibc in
	"glibc 2."[0-9] | "glibc 2."[12][0-9] | "glibc 2.3"[0-3])
		fail "this system is too old: berthd needs glibc 2.34, but it has $glibc. Upgrade to Debian 12, Ubuntu 22.04, RHEL 9 or later, or pass --client to install only the CLI"
		;;
	esac
}

# choose_package sets format, plus the prefix and suffix around the version in the package's file name.
choose_package() {
	if [ -e /etc/debian_version ]; then
		format=deb prefix=berth_ suffix=_$arch.deb
	elif command -v rpm >/dev/null; then
		format=rpm prefix=berth- suffix=-1.$machine.rpm
	else
		fail "dpkg or rpm is required. Extract berth_*_linux_$arch.tar.gz instead"
	fi
}

# fetch copies a release file to the temp directory, where other users can't modify it after it's verified.
fetch() {
	case $source in
	http://* | https://*)
		if command -v curl >/dev/null; then
			curl --fail --silent --show-error --location --retry 3 --output "$work/$1" "$source/$1"
		else
			wget --no-verbose --output-document "$work/$1" "$source/$1"
		fi
		;;
	*) cp "$source/$1" "$work/$1" ;;
	esac || fail "can't read $source/$1. Pass the directory or URL that contains the release files"
}

installed_version() {
	if [ $format = deb ]; then
		dpkg-query --show --showformat '${Status} ${Version}' berth 2>/dev/null | sed -n 's/.* ok installed //p'
	else
		rpm --query --queryformat '%{VERSION}' berth 2>/dev/null || true
	fi
}

# NEEDRESTART_SUSPEND keeps Ubuntu from prompting about other services or restarting them.
apt_get() {
	DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get --yes -o DPkg::Lock::Timeout=600 -o APT::Sandbox::User=root "$@"
}

install_package() {
	if [ $format = deb ]; then
		set -- install --reinstall --allow-downgrades --no-remove "$1"
		apt_get "$@" || { apt_get update || true; apt_get "$@"; } # a new host has no package lists
	elif command -v dnf >/dev/null; then
		verb=install
		[ "$(installed_version)" != "$version" ] || verb=reinstall
		dnf $verb --assumeyes "$1"
	else
		rpm --upgrade --oldpackage --replacepkgs --replacefiles "$1"
	fi
}

# find_file sets file, its version, and its line in SHA256SUMS.
find_file() {
	fetch SHA256SUMS
	line=$(grep -E "^[0-9a-f]{64}  ${prefix}[0-9A-Za-z.+~]+$suffix\$" "$work/SHA256SUMS") ||
		fail "no package matching $prefix*$suffix in $source/SHA256SUMS"
	[ "$(echo "$line" | grep -c .)" = 1 ] || fail "multiple packages match $prefix*$suffix in $source/SHA256SUMS. Use the file from a single release"
	set_file "${line#*  }"
}

# set_file NAME sets file and its version.
set_file() {
	file=$1
	version=${file#"$prefix"}
	version=${version%"$suffix"}
}

fetch_checked() {
	fetch "$file"
	sum=$(if command -v sha256sum >/dev/null; then sha256sum; else shasum -a 256; fi <"$work/$file")
	[ "${sum%% *}" = "${line%% *}" ] ||
		fail "checksum mismatch for $source/$file; nothing was installed. Download the release again"
}

install_client() {
	prefix=berth_ suffix=_${system}_$arch.tar.gz program=berth extract="tar -xzOf"
	[ $system != windows ] || suffix=_windows_amd64.zip program=berth.exe extract="unzip -p" # Windows emulates amd64 on arm64
	find_file
	fetch_checked
	$extract "$work/$file" "$prefix$version${suffix%%.*}/$program" >"$work/$program"
	if [ "$(id -u)" = 0 ]; then bin=/usr/local/bin; else bin=$HOME/.local/bin; fi
	(umask 022 && mkdir -p "$bin")
	install -m 755 "$work/$program" "$bin/$program"
	echo "installed berth CLI $version to $bin/$program"
	case :$PATH: in
	*:"$bin":*) ;;
	*) echo "add $bin to your PATH" ;;
	esac
}

install_host() {
	[ -f "$source" ] || check_glibc # a single package was built on this machine
	[ "$(id -u)" = 0 ] || fail "must be run as root. Use sudo, or pass --client to install only the CLI"
	choose_package
	if [ -f "$source" ]; then
		set_file "${source##*/}"
		cp "$source" "$work/$file"
	else
		find_file
		if [ "$(installed_version)" = "$version" ]; then
			echo "berth $version is already installed"
			return
		fi
		fetch_checked
	fi

	if ! install_package "$work/$file" </dev/null >"$work/log" 2>&1; then
		cat "$work/log" >&2
		fail "failed to install $file (see the package manager output above)"
	fi
	# The package scripts report an invalid config or a failed start, but don't fail.
	sed -n '/^berth: /,/^berth: /p' "$work/log" >&2
	echo "installed berth $version"
}

main() {
	find_machine
	action=install_host
	[ $system = linux ] || action=install_client
	if [ "${1:-}" = --client ]; then
		action=install_client
		shift
	fi
	source=${1:-$(dirname "$0")}
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	$action
}

main "$@"
