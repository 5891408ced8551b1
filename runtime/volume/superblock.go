package volume

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// superblock holds the fields of an ext4 superblock that this package needs. The format is described
// in the kernel's Documentation/filesystems/ext4/super.rst.
type superblock struct {
	raw       []byte
	bytes     int64 // size of the filesystem
	hasErrors bool  // whether the kernel has found an error in the filesystem
}

var errNoExt4 = errors.New("no ext4 filesystem found in image")

func readSuperblock(image io.ReaderAt) (superblock, error) {
	const (
		// The superblock's position in the image and its size, in bytes.
		start = 1024
		size  = 1024

		// Offsets of fields.
		blocksLow  = 0x4
		logBlock   = 0x18 // the block size is 1 KiB shifted left by this field
		magic      = 0x38
		state      = 0x3a
		incompat   = 0x60
		blocksHigh = 0x150

		// Values of fields.
		magicNumber = 0xef53
		stateErrors = 0x2
		incompat64  = 0x80 // the block count is 64 bits wide
		maxLogBlock = 6    // 64 KiB blocks
	)

	raw := make([]byte, size)
	if _, err := image.ReadAt(raw, start); err != nil {
		return superblock{}, fmt.Errorf("read superblock: %w", err)
	}

	order := binary.LittleEndian
	shift := order.Uint32(raw[logBlock:])
	if order.Uint16(raw[magic:]) != magicNumber || shift > maxLogBlock {
		return superblock{}, errNoExt4
	}

	blocks := int64(order.Uint32(raw[blocksLow:]))
	if order.Uint32(raw[incompat:])&incompat64 != 0 {
		blocks |= int64(order.Uint32(raw[blocksHigh:])) << 32
	}

	return superblock{
		raw:       raw,
		bytes:     blocks << (10 + shift),
		hasErrors: order.Uint16(raw[state:])&stateErrors != 0,
	}, nil
}
