package main

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/crypto/ssh"
)

// packages lists what's installed on the "bare host", the VM that each test starts from:
//   - what Debian's installer would install, with the full kernel, because the cloud kernel has no software RDMA
//   - the dependencies of the berth package, because the VM can't download them
//   - an SSH server, programs for RDMA, and SELinux's policy
//   - daemons that real machines often run, such as Docker, which setupScript disables until a step needs them
var packages = []string{
	"systemd-sysv", "systemd-timesyncd", "udev", "dbus", "linux-image-amd64", "initramfs-tools", "kmod",
	"apparmor", "iproute2", "iputils-ping", "procps", "ca-certificates", "openssh-server", "nftables", "curl",
	"libseccomp2", "iptables", "e2fsprogs", "docker.io", "nfs-kernel-server", "ibverbs-utils", "ibverbs-providers",
	"network-manager", "multipath-tools", "udisks2", "selinux-policy-default", "policycoreutils", "rpm",
}

// setupScript runs in the host's root directory once the packages are installed.
const setupScript = `
cat > etc/systemd/network/10-vm.network <<E
[Match]
Name=en* eth*
[Network]
DHCP=yes
E
chroot . systemctl enable systemd-networkd ssh
chroot . systemctl disable docker.service docker.socket containerd.service
chroot . systemctl disable nfs-server.service nfs-client.target nfs-blkmap.service rpcbind.service rpcbind.socket
chroot . systemctl disable NetworkManager.service multipathd.service multipathd.socket udisks2.service
echo berth-vm > etc/hostname
echo '/dev/vda / ext4 defaults 0 1' > etc/fstab
install -D -m 0600 ../key.pub root/.ssh/authorized_keys
: > etc/machine-id
rm -f var/cache/apt/archives/*.deb
unshare --mount chroot . sh -ec 'mount -t proc proc /proc
setfiles -F -m -e /proc /etc/selinux/default/contexts/files/file_contexts /'
cp boot/vmlinuz-* ../vmlinuz
cp boot/initrd.img-* ../initrd
`

// smallInitrd is an mmdebstrap option that limits the initrd to the drivers that the VM needs, so that it boots faster.
const smallInitrd = `--essential-hook=cd "$1" && mkdir -p etc/initramfs-tools/conf.d usr/share/initramfs-tools/modules.d &&
echo MODULES=list > etc/initramfs-tools/conf.d/vm &&
printf '%s\n' virtio_pci virtio_blk crc32c_generic ext4 > usr/share/initramfs-tools/modules.d/vm`

// baseImage returns a directory with the disk, kernel and SSH key of a bare host. The directory is cached, and is
// rebuilt when the packages or scripts above change. To get Debian's updates, delete it.
func baseImage(ctx context.Context) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}

	sum := sha256.Sum256([]byte(strings.Join(packages, " ") + smallInitrd + setupScript))
	dir := filepath.Join(cache, "berth", fmt.Sprintf("vm-%x", sum[:6]))
	if _, err := os.Stat(filepath.Join(dir, "disk.img")); err == nil {
		return dir, nil
	}

	// Build under a temporary name, so that an interrupted build isn't mistaken for a complete one.
	logf("creating the bare host's disk in %s", dir)
	fresh := dir + ".new"
	if err := os.RemoveAll(fresh); err != nil {
		return "", err
	}
	if err := makeImage(ctx, fresh); err != nil {
		return "", fmt.Errorf("create the bare host's disk: %w", err)
	}
	return dir, os.Rename(fresh, dir)
}

// makeImage builds the contents of baseImage's directory in dir.
func makeImage(ctx context.Context, dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := makeKey(dir); err != nil {
		return err
	}

	// Install Debian into a directory, configure it, and copy it into a disk image.
	root := filepath.Join(dir, "root")
	disk := filepath.Join(dir, "disk.img")
	commands := [][]string{
		{"mmdebstrap", "--quiet", "--variant=minbase", "--mode=root", "--include=" + strings.Join(packages, ","),
			"--aptopt=Acquire::Languages \"none\"", "--dpkgopt=path-exclude=/usr/share/doc/*",
			"--dpkgopt=path-exclude=/usr/share/locale/*", smallInitrd, "bookworm", root},
		{"bash", "-euc", "cd " + root + setupScript},
		{"truncate", "--size=6G", disk},
		{"mkfs.ext4", "-q", "-F", "-d", root, disk},
	}
	for _, args := range commands {
		if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", args[0], err, out)
		}
	}
	return os.RemoveAll(root)
}

// makeKey creates the SSH key for root's login.
func makeKey(dir string) error {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return err
	}

	block, err := ssh.MarshalPrivateKey(private, "berth vm-test")
	if err != nil {
		return err
	}
	sshPublic, err := ssh.NewPublicKey(public)
	if err != nil {
		return err
	}

	if err := os.WriteFile(filepath.Join(dir, "key"), pem.EncodeToMemory(block), 0o600); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "key.pub"), ssh.MarshalAuthorizedKey(sshPublic), 0o600)
}
