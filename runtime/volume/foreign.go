package volume

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"berth/runtime"
)

// A foreign image is one that came from another node, where an attacker may have chosen every byte of it. The kernel
// trusts the filesystems that root mounts, so we only mount an image that passes e2fsck and looks like the ones that
// our own mkfs creates.

// mkfsFeatures is the exact set of ext4 features that every volume is created with.
const mkfsFeatures = "none,has_journal,ext_attr,resize_inode,dir_index,filetype,extent,64bit,flex_bg," +
	"sparse_super,large_file,huge_file,dir_nlink,extra_isize,metadata_csum"

// superblockRules lists the values that the fields of a foreign superblock must have. They match the options in
// Volumes.mkfs. For the fields and their offsets, see the kernel's Documentation/filesystems/ext4/super.rst.
var superblockRules = []struct {
	name    string // for error messages
	offset  int    // in bytes from the start of the superblock
	words   int    // length of the field in 32-bit words
	want    uint32 // value of each word
	ignored uint32 // bits that may have any value
}{
	// These are the bits for mkfsFeatures. Three features may differ: growing a filesystem by a lot removes
	// resize_inode and adds meta_bg, and a backup of a mounted volume has needs_recovery set.
	{"features", 0x5c, 1, 0x2c, 0x10},  // s_feature_compat, ignoring resize_inode
	{"features", 0x60, 1, 0x2c2, 0x14}, // s_feature_incompat, ignoring meta_bg and needs_recovery
	{"features", 0x64, 1, 0x46b, 0},    // s_feature_ro_compat

	{"block size", 0x18, 2, 2, 0}, // 2 means 4 KiB
	{"group size", 0x20, 2, 32768, 0},
	{"error behavior", 0x3c, 1, 2, 0}, // 2 means remount read-only, because an error must not panic the host
	{"operating system", 0x48, 1, 0, 0},
	{"revision", 0x4c, 1, 1, 0},
	{"first inode", 0x54, 1, 11, 0},
	{"inode size", 0x58, 1, 256, 0xffff0000},
	{"label", 0x78, 4, 0, 0},   // the host may look up its own disks by label
	{"journal", 0xd0, 4, 0, 0}, // an external journal would be one of the host's devices
	{"journal", 0xe0, 1, 8, 0},
	{"journal", 0xe4, 1, 0, 0},
	{"mount options", 0x100, 1, 0, 0xc}, // only acl and user_xattr are allowed
	{"mount options", 0x200, 16, 0, 0},
	{"quota files", 0x240, 2, 0, 0},
	{"quota files", 0x26c, 1, 0, 0},
}

// uuidLinks is the directory in which udev links the UUID of each filesystem to its device. Tests override it.
var uuidLinks = "/dev/disk/by-uuid"

// checkForeignImage replays an image's journal, and returns ErrCorrupt unless the result is safe to mount.
func checkForeignImage(ctx context.Context, image *os.File) error {
	err := recoverForeignImage(ctx, image)

	// Neither a cancellation nor a missing e2fsck says anything about the image.
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if errors.Is(err, errNoTool) {
		return err
	}
	if err != nil {
		return fmt.Errorf("rejected incoming filesystem: %w: %w", err, runtime.ErrCorrupt)
	}
	return nil
}

// recoverForeignImage makes an image consistent by replaying its journal, or by repairing it if that isn't enough.
func recoverForeignImage(ctx context.Context, image *os.File) error {
	if err := checkSuperblock(image); err != nil {
		return err
	}

	err := fsckAndVerify(ctx, image, "-E", "journal_only")
	if err == nil {
		return nil
	}

	// Replaying the journal wasn't enough. Try a full repair, as the next mount on the sending node would have done.
	// But give up if the superblock breaks the rules now that the journal has been replayed.
	if checkSuperblock(image) != nil {
		return err
	}
	return fsckAndVerify(ctx, image, "-f")
}

// fsckAndVerify lets e2fsck modify an image with the given options, and then checks the whole image again. That
// includes the superblock, because replaying a journal can overwrite it.
func fsckAndVerify(ctx context.Context, image *os.File, options ...string) error {
	fix := e2fsck(append(options, "-p")...)
	if err := fix.run(ctx, image); err != nil {
		return err
	}

	verify := e2fsck("-f", "-n")
	if err := verify.run(ctx, image); err != nil {
		return err
	}
	if err := checkSuperblock(image); err != nil {
		return err
	}

	// Finally, the superblock must mark the filesystem as clean.
	const (
		incompatOffset = 0x60
		needsRecovery  = 0x4
	)
	super, err := readSuperblock(image)
	if err != nil {
		return err
	}
	if super.hasErrors || super.raw[incompatOffset]&needsRecovery != 0 {
		return errors.New("filesystem has errors or needs journal recovery")
	}
	return nil
}

// checkSuperblock checks that an image follows superblockRules, doesn't have the UUID of one of the host's disks, and
// is large enough for its filesystem.
func checkSuperblock(image *os.File) error {
	super, err := readSuperblock(image)
	if err != nil {
		return err
	}

	for _, rule := range superblockRules {
		for i := range rule.words {
			got := binary.LittleEndian.Uint32(super.raw[rule.offset+4*i:])
			if got&^rule.ignored != rule.want {
				return fmt.Errorf("unexpected %s in superblock (got %#x, expected %#x)", rule.name, got, rule.want)
			}
		}
	}

	// The host may look up its own disks by UUID. A match with a loop device is fine, because volumes use those.
	const uuidOffset = 0x68
	uuid := super.raw[uuidOffset:]
	link := fmt.Sprintf("%s/%x-%x-%x-%x-%x", uuidLinks, uuid[:4], uuid[4:6], uuid[6:8], uuid[8:10], uuid[10:16])
	device, err := os.Readlink(link)
	if err == nil && !strings.HasPrefix(filepath.Base(device), "loop") {
		return errors.New("filesystem UUID conflicts with a disk on this node")
	}

	info, err := image.Stat()
	if err != nil {
		return err
	}
	if super.bytes <= 0 || super.bytes > info.Size() {
		return errors.New("filesystem is larger than its image file")
	}
	return nil
}

// setID makes a foreign image identify itself as the volume id. It briefly mounts the image, checks its top-level
// files, and writes id to its marker file (see markerName).
func setID(image *os.File, id string) error {
	device, err := attachLoop(image)
	if err != nil {
		return err
	}
	defer device.Close()

	mount, err := mountDetached(device)
	if err != nil {
		return fmt.Errorf("mount incoming filesystem: %w", err)
	}
	defer unix.Close(mount)

	path := fmt.Sprintf("/proc/self/fd/%d", mount)
	if err := checkLayout(path); err != nil {
		return err
	}
	if err := rewriteMarker(path, id); err != nil {
		return err
	}
	return checkMarker(path, id)
}

// mountDetached mounts a device without a mount point, and returns a file descriptor for the mount. The mount goes
// away with the descriptor, so it isn't left behind even if the process is killed.
func mountDetached(device *loopDevice) (int, error) {
	config, err := unix.Fsopen("ext4", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return 0, err
	}
	defer unix.Close(config)

	if err := unix.FsconfigSetString(config, "source", device.Name()); err != nil {
		return 0, err
	}
	if hasSELinux() {
		if err := unix.FsconfigSetString(config, "context", selinuxContext); err != nil {
			return 0, err
		}
	}
	if err := unix.FsconfigCreate(config); err != nil {
		return 0, err
	}

	const attributes = unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV | unix.MOUNT_ATTR_NOEXEC
	return unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, attributes)
}
