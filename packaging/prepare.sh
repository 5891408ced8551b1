#!/usr/bin/env bash
# Checks that this host can build, run or test berth, and installs missing packages.
# It installs a package only if its program is missing, so programs from other sources
# are left alone. It never removes packages.
#
# The first argument is the purpose. The rest are make targets, used in messages.
#
#   build      Go, a C compiler, because berthd calls the GPU driver's library, and Node.js for the web UI
#   lint       the same as build, git and ShellCheck
#   runtime    the same as build, and libseccomp for runc
#   install    the same as runtime, and dpkg or rpm. It installs missing packages with sudo
#   run        + root, git, curl, jq, iptables, nftables, iproute2, e2fsprogs, a static busybox
#   test       + ssh, xz
#   gate       + rsync, bindfs, promtool, nginx, aiosmtpd, systemd, a Chromium (on Ubuntu, install one yourself)
#   full       + mmdebstrap, a font for pictures, Ansible, cloud-init, Wine, g++, micromamba (install it yourself)
#   bench      the same as run, rsync, and for Nomad micromamba (install it yourself)
#   image      the same as run, and mmdebstrap
#   vm         the same as image, and qemu
#   emulation  the same as image, and qemu for arm64
#   release    the same as runtime, zip, and a C compiler and libseccomp for arm64
#
# Most Debian servers have a dynamically linked busybox that their initramfs needs. On
# those, a static busybox is unpacked to build/tools instead.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly go_needed=1.27 node_needed=26
readonly purpose=${1:-} targets=${*:2}
as_root=() # the command prefix for the package manager

fail() {
	printf 'berth: %s\n' "$@" >&2
	exit 1
}

check_go() {
	command -v go >/dev/null ||
		fail "go not found in PATH; berth requires Go $go_needed or later." \
			"Install it from go.dev/doc/install and add its bin directory to PATH."
	local version
	version=$(go env GOVERSION) && [[ $version == go[0-9]* || $version == devel* ]] ||
		fail "$(command -v go) doesn't work in this directory; berth requires Go $go_needed or later." \
			"Install it from go.dev/doc/install and put its bin directory first in PATH."
	version=${version#go}
	[[ $version == devel* ]] && return
	printf '%s\n' "$go_needed" "$version" | sort --check=quiet --version-sort ||
		fail "found Go $version; berth requires Go $go_needed or later." \
			"Install it from go.dev/doc/install and put its bin directory first in PATH."
}

check_host() {
	local why
	why=$(sh test/support/need/root.sh)
	[[ -z $why ]] || fail "make $targets: $why."
}

# check_owner finds files left by an earlier "sudo make".
check_owner() {
	local name
	for name in bin build build/* web/node_modules web/dist/*; do
		[[ ! -e $name || -w $name ]] ||
			fail "$name is owned by another user." "Run: sudo make $targets" "or: sudo chown -R $(id -un) ${PWD@Q}"
	done
}

# require_space MIB DIRECTORY PURPOSE fails if the disk of a directory, which may not exist yet, has less free space.
require_space() {
	local needed=$1 directory=$2 free
	until [[ -e $directory ]]; do directory=$(dirname "$directory"); done
	free=$(($(stat --file-system --format '%a * %S' "$directory") >> 20))
	((free >= needed)) ||
		fail "not enough disk space for $3: $2 has $free MiB free, and make ${targets:-build} needs $needed MiB." \
			"Free up space there, then try again."
}

# check_space fails now, because a disk that fills up later causes errors that are hard to understand.
check_space() {
	local checkout_mib=512 containers_mib=900
	if [[ $targets == *test* ]]; then
		checkout_mib=3072 # all test binaries are built before the first one runs
		containers_mib=1900
	fi
	require_space $checkout_mib "$PWD" "the build"
	require_space 1024 "$(go env GOCACHE)" "Go's build cache"
	require_space 1024 "${GOTMPDIR:-${TMPDIR:-/tmp}}" "Go's temporary files"
	[[ $purpose == @(build|lint|runtime|install|release) ]] || require_space $containers_mib /tmp "containers and their volumes"
}

# missing_compiler and missing_packages print the packages of missing programs.
missing_compiler() {
	command -v gcc >/dev/null || echo gcc
	[[ -e /usr/include/stdlib.h ]] || echo libc6-dev
	if [[ $purpose == lint ]]; then
		command -v git >/dev/null || echo git
		command -v shellcheck >/dev/null || echo shellcheck
	fi
	[[ $purpose != @(build|lint) ]] || return 0
	[[ -e /usr/include/seccomp.h ]] || echo libseccomp-dev
	command -v pkg-config >/dev/null || echo pkg-config
	[[ $purpose == release ]] || return 0
	command -v zip >/dev/null || echo zip
	command -v unzip >/dev/null || echo unzip # for test/packages/clients.sh
}

missing_packages() {
	missing_compiler
	command -v git >/dev/null || echo git
	command -v curl >/dev/null || echo curl
	command -v jq >/dev/null || echo jq
	command -v iptables >/dev/null || echo iptables
	command -v nft >/dev/null || echo nftables
	command -v ip >/dev/null || echo iproute2
	[[ -e /bin/busybox ]] || echo busybox-static
	command -v mkfs.ext4 >/dev/null || echo e2fsprogs # also has e2fsck and resize2fs
	[[ $purpose == @(run|test|gate|bench) ]] || command -v mmdebstrap >/dev/null || echo mmdebstrap
	if [[ $purpose == bench ]]; then
		command -v rsync >/dev/null || echo rsync
	fi
	if [[ $purpose == vm ]]; then
		command -v qemu-system-x86_64 >/dev/null || echo qemu-system-x86
	fi
	if [[ $purpose == emulation ]]; then
		command -v qemu-system-aarch64 >/dev/null || echo qemu-system-arm
		command -v depmod >/dev/null || echo kmod
		command -v cpio >/dev/null || echo cpio
		command -v xz >/dev/null || echo xz-utils
	fi
	[[ $purpose == @(test|gate|full) ]] || return 0
	command -v ssh >/dev/null || echo openssh-client
	command -v xz >/dev/null || echo xz-utils
	[[ $purpose != test ]] || return 0
	command -v rsync >/dev/null || echo rsync
	command -v bindfs >/dev/null || echo bindfs # squashes users, as an NFS server can
	/usr/bin/python3 -c 'import aiosmtpd' 2>/dev/null || echo python3-aiosmtpd # a mail server without a system service
	[[ -x /lib/systemd/systemd ]] || echo systemd # rates the unit, and runs only in the namespaces of test/provision
	missing_browser
	[[ $purpose == full ]] || return 0
	[[ -d /usr/share/fonts/opentype/inter ]] || echo fonts-inter # test/tools/pictures/fonts.conf
	command -v g++ >/dev/null || echo g++
	command -v ansible-playbook >/dev/null || echo ansible-core
	command -v wine >/dev/null || echo wine
	local module # for cloud-init
	for module in configobj jinja2 jsonpatch jsonschema netifaces oauthlib requests serial yaml; do
		[[ -n $(compgen -G "/usr/lib/python3/dist-packages/$module*") ]] || echo "python3-$module"
	done
}

# missing_browser accepts any Chromium. The headless package is the smallest.
missing_browser() {
	local name
	for name in chromium-headless-shell chromium google-chrome; do
		command -v "$name" >/dev/null && return
	done
	echo chromium-headless-shell
}

# check_installer fails now if the package couldn't be installed after the build.
check_installer() {
	[[ -e /etc/debian_version ]] || command -v rpm >/dev/null ||
		fail "make install needs dpkg or rpm." "To run berth without a package, see docs/getting-started/try.md."
	[[ $(id -u) != 0 ]] || return 0
	command -v sudo >/dev/null || fail "installing berth requires root, and sudo isn't installed." "Run make install as root."
	sudo true || fail "installing berth requires root, and sudo failed." "Run make install as root."
	as_root=(sudo)
}

# check_compiler installs missing compilers; that needs root.
check_compiler() {
	local packages
	mapfile -t packages < <(missing_compiler)
	((${#packages[@]} == 0)) && return

	local manager=apt-get install=install_packages
	if [[ ! -e /etc/debian_version ]] && command -v dnf >/dev/null; then
		manager=dnf install=dnf_install
		mapfile -t packages < <(printf '%s\n' "${packages[@]}" | rpm_names)
	fi

	[[ $(id -u) == 0 || $purpose == install ]] ||
		fail "missing build dependencies; installing them requires root." \
			"Run: sudo $manager install ${packages[*]}"
	$install "${packages[@]}"
}

# rpm_names translates the Debian names from missing_compiler to those of Fedora, RHEL and Rocky Linux.
rpm_names() {
	sed 's/^libc6-dev$/glibc-devel/; s/^libseccomp-dev$/libseccomp-devel/; s/^pkg-config$/pkgconf-pkg-config/; s/^shellcheck$/ShellCheck/'
}

dnf_install() {
	echo "berth: installing $*"
	"${as_root[@]}" dnf install --quiet --assumeyes "$@" ||
		fail "dnf couldn't install: $*" \
			"See the output above. If it can't find libseccomp-devel, enable the CRB (CodeReady Builder) repository."
}

# check_node doesn't install Node.js, because Debian's is too old.
check_node() {
	command -v node >/dev/null && command -v npm >/dev/null ||
		fail "node or npm not found in PATH; the web UI requires Node.js $node_needed or later." \
			"Install it from nodejs.org/en/download and add its bin directory to PATH."
	local version
	version=$(node --version)
	version=${version#v}
	((${version%%.*} >= node_needed)) ||
		fail "found Node.js $version; the web UI requires $node_needed or later." \
			"Install it from nodejs.org/en/download and put its bin directory first in PATH."
}

# is_static reports whether a program works in an image without a C library.
is_static() {
	local libraries
	[[ -x $1 ]] || return
	libraries=$(LC_ALL=C ldd "$1" 2>&1) || true
	[[ $libraries == *"not a dynamic executable"* || $libraries == *"statically linked"* ]]
}

# unpack PACKAGE FILE TARGET copies one program of a package to build/tools, or without FILE all files.
# The package isn't installed, so that the host doesn't change.
unpack() {
	local package=$1 file=$2 target=build/tools/$3 directory
	command -v apt-get >/dev/null ||
		fail "no usable ${target##*/} found, and apt-get isn't available." \
			"Copy a static binary to $target, then try again."
	echo "berth: unpacking ${target##*/} to $target"
	directory=$(mktemp -d)
	apt_download "$directory" "$package" >/dev/null 2>&1 || {
		apt-get update -qq || true
		apt_download "$directory" "$package" || fail "apt-get couldn't download $package (see the output above)."
	}
	dpkg-deb --extract "$directory/$package"_*.deb "$directory/files"
	mkdir -p build/tools
	mv -T "$directory/files$file" "$target"
	rm -r "$directory"
}

apt_download() {
	(cd "$1" && apt-get download -qq -o APT::Sandbox::User=root "$2")
}

# prepare_arm64 installs the cross compiler, and unpacks libseccomp for arm64 to build/tools/arm64. apt-get uses
# temporary package lists to avoid adding a second architecture to the host.
prepare_arm64() {
	[[ $(uname -m) == x86_64 ]] || fail "releases must be built on x86_64 (found $(uname -m))." "To build and install a package for this machine: make install"
	command -v aarch64-linux-gnu-gcc >/dev/null && [[ -e /usr/aarch64-linux-gnu/include/stdlib.h ]] ||
		install_packages gcc-aarch64-linux-gnu libc6-dev-arm64-cross
	[[ ! -e build/tools/arm64/libseccomp.so ]] || return 0
	echo "berth: unpacking libseccomp to build/tools/arm64"
	local directory options
	directory=$(mktemp -d)
	mkdir "$directory/partial"
	options=(-qq -o APT::Architecture=arm64 -o APT::Architectures=arm64 -o APT::Sandbox::User=root
		-o Dir::State::Lists="$directory" -o Dir::State::Status=/dev/null -o Dir::Cache="$directory")
	apt-get "${options[@]}" update || true # the download shows an error that matters
	(cd "$directory" && apt-get "${options[@]}" download libseccomp2) ||
		fail "apt-get couldn't download libseccomp2 for arm64 (see the output above)."
	dpkg-deb --extract "$directory"/libseccomp2_*.deb "$directory/files"
	install -D "$(find "$directory/files" -name libseccomp.so.2)" build/tools/arm64/libseccomp.so
	rm -r "$directory"
}

install_packages() {
	command -v apt-get >/dev/null ||
		fail "missing Debian packages: $*" "apt-get isn't available." \
			"Install the equivalent packages, then try again."
	echo "berth: installing $*"
	local output
	output=$(apt_install "$@" 2>&1) && return
	"${as_root[@]}" apt-get update -qq || true # the second installation shows the error
	output=$(apt_install "$@" 2>&1) && return
	printf '%s\n' "$output" >&2
	fail "apt-get couldn't install: $*" \
		"See the output above. Nothing was removed. To check for package conflicts," \
		"run: apt-get install $*"
}

apt_install() {
	"${as_root[@]}" env DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get install -qq --yes \
		--no-install-recommends --no-remove -o DPkg::Lock::Timeout=120 "$@"
}

main() {
	case $purpose in
	build | lint | runtime | install | release)
		check_go
		check_owner
		check_space
		check_node
		[[ $purpose != install ]] || check_installer
		check_compiler
		[[ $purpose != release ]] || prepare_arm64
		;;
	run | test | gate | full | bench | vm | image | emulation)
		check_go
		check_host
		check_space
		local packages
		mapfile -t packages < <(missing_packages)
		((${#packages[@]} == 0)) || install_packages "${packages[@]}"
		check_node
		is_static /bin/busybox || is_static build/tools/busybox || unpack busybox-static /bin/busybox busybox
		[[ $purpose == @(gate|full) ]] || return 0
		command -v promtool >/dev/null || [[ -x build/tools/promtool ]] ||
			unpack prometheus /usr/bin/promtool promtool
		command -v nginx >/dev/null || [[ -x build/tools/nginx ]] ||
			unpack nginx /usr/sbin/nginx nginx # the installed package would start a web server
		[[ $purpose != full || -d build/tools/cloud-init ]] ||
			unpack cloud-init "" cloud-init # the installed package would configure this host at its next boot
		[[ $purpose != full ]] || command -v micromamba >/dev/null || # Debian 12 has no such package
			echo "berth: tests that use conda-forge packages require micromamba in PATH (see mamba.readthedocs.io)"
		;;
	*) fail "usage: prepare.sh build|lint|runtime|install|run|test|gate|full|bench|image|vm|emulation|release [TARGET…]" ;;
	esac
}

main
