package volume

import (
	"cmp"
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

// A foreign image comes from another host, where an attacker may have chosen each byte. The kernel trusts the file systems
// that root mounts, so it gets only a consistent file system of the kind that mkfs makes here.

const mkfsFeatures = "none,has_journal,ext_attr,resize_inode,dir_index,filetype,extent,64bit,flex_bg," +
	"sparse_super,large_file,huge_file,dir_nlink,extra_isize,metadata_csum"

// superblockRules has the allowed values of the fields of a superblock, in words of 32 bits.
var superblockRules = []struct {
	name          string
	offset, words int
	want, ignored uint32
}{
	{"features", 0x5c, 1, 0x2c, 0x10},  // a large growth removes resize_inode,
	{"features", 0x60, 1, 0x2c2, 0x14}, // and adds meta_bg; a backup of a running disk has needs_recovery
	{"features", 0x64, 1, 0x46b, 0},
	{"block size", 0x18, 2, 2, 0},
	{"group size", 0x20, 2, 32768, 0},
	{"error behavior", 0x3c, 1, 2, 0}, // not a panic of the host
	{"operating system", 0x48, 1, 0, 0},
	{"revision", 0x4c, 1, 1, 0},
	{"first inode", 0x54, 1, 11, 0},
	{"inode size", 0x58, 1, 256, 0xffff0000},
	{"label", 0x78, 4, 0, 0},   // the host may find its own disks by label
	{"journal", 0xd0, 4, 0, 0}, // an external journal would be a device of the host
	{"journal", 0xe0, 1, 8, 0},
	{"journal", 0xe4, 1, 0, 0},
	{"mount options", 0x100, 1, 0, 0xc}, // acl and user_xattr
	{"mount options", 0x200, 16, 0, 0},
	{"quota files", 0x240, 2, 0, 0},
	{"quota files", 0x26c, 1, 0, 0},
}

// uuidLinks is the directory in which udev links the UUID of each file system to its device.
var uuidLinks = "/dev/disk/by-uuid"

// checkForeignImage replays the journal of an image, and returns ErrCorrupt unless the kernel may mount the result.
func checkForeignImage(ctx context.Context, image *os.File) error {
	err := checkSuperblock(image)
	if err == nil {
		// The repair is for damage that the next mount on the old host would have repaired too.
		if err = checkAfter(ctx, image, "-E", "journal_only"); err != nil && checkSuperblock(image) == nil {
			err = checkAfter(ctx, image, "-f")
		}
	}
	if err == nil || ctx.Err() != nil || errors.Is(err, errNoTool) {
		return cmp.Or(context.Cause(ctx), err)
	}
	return fmt.Errorf("rejected incoming filesystem: %w: %w", err, runtime.ErrCorrupt)
}

// checkAfter lets e2fsck change an image, and then checks all of the result: a journal can replace even the superblock.
func checkAfter(ctx context.Context, image *os.File, options ...string) error {
	if err := e2fsck(append(options, "-p")...).run(ctx, image); err != nil {
		return err
	}
	if err := cmp.Or(e2fsck("-f", "-n").run(ctx, image), checkSuperblock(image)); err != nil {
		return err
	}

	const features, needsRecovery = 0x60, 0x4
	super, err := readSuperblock(image)
	if err == nil && (super.hasErrors || super.raw[features]&needsRecovery != 0) {
		return errors.New("filesystem has errors or needs journal recovery")
	}
	return err
}

func checkSuperblock(image *os.File) error {
	super, err := readSuperblock(image)
	if err != nil {
		return err
	}

	for _, rule := range superblockRules {
		for i := range rule.words {
			if got := binary.LittleEndian.Uint32(super.raw[rule.offset+4*i:]); got&^rule.ignored != rule.want {
				return fmt.Errorf("unexpected %s in superblock (got %#x, expected %#x)", rule.name, got, rule.want)
			}
		}
	}

	id := super.raw[0x68:]
	device, err := os.Readlink(fmt.Sprintf("%s/%x-%x-%x-%x-%x", uuidLinks, id[:4], id[4:6], id[6:8], id[8:10], id[10:16]))
	if err == nil && !strings.HasPrefix(filepath.Base(device), "loop") {
		return errors.New("filesystem UUID conflicts with a disk on this node")
	}

	info, err := image.Stat()
	if err == nil && (super.bytes <= 0 || super.bytes > info.Size()) {
		return errors.New("filesystem is larger than its image file")
	}
	return err
}

// setID checks the layout of a foreign image, and makes it the volume with this id.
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
	return cmp.Or(rewriteMarker(path, id), checkMarker(path, id))
}

// mountDetached returns the descriptor of a mount without a mount point, which not even a killed process leaves behind.
func mountDetached(device *loopDevice) (int, error) {
	config, err := unix.Fsopen("ext4", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return 0, err
	}
	defer unix.Close(config)
	if err := cmp.Or(unix.FsconfigSetString(config, "source", device.Name()), unix.FsconfigCreate(config)); err != nil {
		return 0, err
	}
	return unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV|unix.MOUNT_ATTR_NOEXEC)
}
