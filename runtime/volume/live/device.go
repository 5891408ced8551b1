package live

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"berth/internal/chunks"
)

const (
	loopMajor       = 7
	sectorSize      = 512
	sectorsPerChunk = chunks.Size / sectorSize
)

// device identifies a loop device together with its image and size, so that a change to either can be detected.
type device struct {
	minor  uint32
	chunks int64 // the device's size in 1 MiB chunks

	// sequence changes whenever another image is attached to the device. It's always 0 before Linux 5.15.
	sequence int64
}

// openMount opens the top directory of a mounted disk, and identifies its device. It returns errInterrupted if no loop
// device is mounted there.
func openMount(path string) (*os.File, device, error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, device{}, err
	}

	var stat unix.Stat_t
	err = unix.Fstat(int(dir.Fd()), &stat)
	if err != nil || unix.Major(stat.Dev) != loopMajor {
		return nil, device{}, errors.Join(errInterrupted, dir.Close())
	}

	d := device{minor: unix.Minor(stat.Dev)}
	sectors, err := d.readSum("size", 0)
	if err != nil {
		return nil, d, errors.Join(err, dir.Close())
	}

	d.chunks = sectors / sectorsPerChunk
	d.sequence, _ = d.readSum("diskseq", 0) // older kernels don't have this file
	return dir, d, nil
}

// readSum reads one of the device's files in sysfs, and returns the sum of the given zero-based columns. For a file
// that holds a single number, pass column 0.
func (d device) readSum(name string, columns ...int) (sum int64, err error) {
	path := fmt.Sprintf("/sys/dev/block/%d:%d/%s", loopMajor, d.minor, name)
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}

	fields := strings.Fields(string(text))
	for _, column := range columns {
		if column >= len(fields) {
			return 0, fmt.Errorf("%s has only %d columns", path, len(fields))
		}
		number, err := strconv.ParseInt(fields[column], 10, 64)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", path, err)
		}
		sum += number
	}
	return sum, nil
}

// withMount calls f with a descriptor for the top directory of a mount, or returns errInterrupted if d is no longer
// mounted there. The directory is open only during the call, so that the backup doesn't keep the mount busy.
func (d device) withMount(path string, f func(dir int) error) error {
	dir, current, err := openMount(path)
	if err != nil {
		return err
	}
	defer dir.Close()

	if current != d {
		return errInterrupted
	}
	return f(int(dir.Fd()))
}

// trimChunks discards the free space in count chunks, starting at chunk first, of the filesystem that contains the open
// directory dir. It leaves free ranges smaller than a chunk alone, because discarding one changes the chunk around it,
// which would then have to be sent again.
func trimChunks(dir int, first, count int64) error {
	// The FITRIM ioctl takes a struct fstrim_range, from linux/fs.h.
	const fitrim = 0xc0185879
	byteRange := struct{ start, length, smallest int64 }{
		start:    first * chunks.Size,
		length:   count * chunks.Size,
		smallest: chunks.Size,
	}

	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(dir), fitrim, uintptr(unsafe.Pointer(&byteRange)))
	if errno != 0 {
		return errno
	}
	return nil
}
