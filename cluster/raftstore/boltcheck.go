package raftstore

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"os"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"golang.org/x/sys/unix"
)

// check verifies the whole file before anything is written to it, and loads Raft's term and vote into l.values.
func (l *boltLog) check(path string) error {
	options := boltOptions()
	options.ReadOnly = true
	var err error
	if l.BoltStore, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: options}); err != nil {
		return err
	}
	defer l.Close() //nolint:errcheck // nothing was written

	if err := checkPages(path); err != nil {
		return err
	}
	return errors.Join(l.checkEntries(), l.readValues())
}

// checkEntries verifies that every log entry is present and readable.
func (l *boltLog) checkEntries() error {
	first, err := l.FirstIndex()
	if err != nil || first == 0 {
		return err
	}
	last, err := l.LastIndex()
	for i := first; i <= last && err == nil; i++ {
		if err = l.GetLog(i, &raft.Log{}); errors.Is(err, raft.ErrLogNotFound) {
			err = fmt.Errorf("entry %d is missing", i)
		}
	}
	return err
}

// readValues verifies the checksum of Raft's term and vote, and loads them into l.values.
func (l *boltLog) readValues() error {
	checksummed, err := l.BoltStore.Get(valuesKey)
	if last, lastErr := l.LastIndex(); errors.Is(err, ErrKeyNotFound) && last == 0 { // Raft writes a term before the first entry
		return lastErr
	}
	if err != nil {
		return fmt.Errorf("read term and vote: %w", err)
	}

	end := len(checksummed) - crc32.Size
	if end < 0 || binary.BigEndian.Uint32(checksummed[end:]) != crc32.Checksum(checksummed[:end], castagnoli) {
		return errors.New("checksum mismatch in term and vote")
	}
	return json.Unmarshal(checksummed[:end], &l.values)
}

// boltFile is the raw content of a bbolt database, which has checksums only in its two meta pages. The package
// go.etcd.io/bbolt/internal/common defines the layout.
type boltFile struct {
	content  []byte
	pageSize int
	checked  map[uint64]bool // the IDs of the pages visited so far
}

// Offsets in a page header, which starts with the page's ID.
const (
	headerKind     = 8
	headerCount    = 10 // number of elements
	headerOverflow = 12 // number of additional pages that the content spills into
)

// Offsets in a meta page, after the header.
const (
	metaPageSize    = 8
	metaRoot        = 16
	metaTransaction = 48
	metaChecksum    = 56
)

// checkPages verifies all the offsets, sizes and page IDs that bbolt relies on to read pages and find free ones.
//
// Both meta pages must be intact. bbolt alternates between them, so if the newer one were damaged, it would silently
// lose the last transaction. A power failure can't damage either, because a meta page's content fits in one sector.
func checkPages(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return err
	}

	content, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED) // #nosec G115 -- a file descriptor
	if err != nil {
		return err
	}
	defer unix.Munmap(content) //nolint:errcheck // nothing was written

	// The file uses the page size of the kernel that created it, which varies between arm64 kernels.
	b := &boltFile{content, int(binary.NativeEndian.Uint32(content[pageHeader+metaPageSize:])), map[uint64]bool{}}
	var root, newest uint64
	for page := range 2 {
		meta := content[page*b.pageSize+pageHeader:]
		sum := fnv.New64a()
		sum.Write(meta[:metaChecksum])
		if sum.Sum64() != binary.NativeEndian.Uint64(meta[metaChecksum:]) {
			return fmt.Errorf("checksum mismatch in meta page %d", page)
		}

		if transaction := binary.NativeEndian.Uint64(meta[metaTransaction:]); transaction >= newest {
			root = binary.NativeEndian.Uint64(meta[metaRoot:])
			newest = transaction
		}
	}
	return b.checkPage(root)
}

// Constants of bbolt's file format.
const (
	pageHeader  = 16 // size in bytes of a page header, and also of each element header
	branchPage  = 1  // page kind
	leafPage    = 2  // page kind
	bucketEntry = 1  // flags of a leaf element whose value is a bucket
)

// checkPage verifies a page and every page below it.
func (b *boltFile) checkPage(id uint64) error {
	if id >= uint64(len(b.content)/b.pageSize) { // #nosec G115 -- not negative
		return fmt.Errorf("page %d is missing", id)
	}
	if b.checked[id] {
		return fmt.Errorf("page %d is referenced twice", id)
	}
	b.checked[id] = true
	return b.checkElements(id, b.content[id*uint64(b.pageSize):]) // #nosec G115 -- not negative
}

// checkElements verifies a page's elements and the pages they refer to. bbolt packs keys and values without gaps, so
// each element must start where the previous one ends. That exposes any damaged offset or size.
func (b *boltFile) checkElements(id uint64, page []byte) error {
	number := func(offset int) int { return int(binary.NativeEndian.Uint32(page[offset:])) }
	kind := binary.NativeEndian.Uint16(page[headerKind:])
	count := int(binary.NativeEndian.Uint16(page[headerCount:]))

	end := pageHeader * (1 + count) // the first key follows the page header and the element headers
	for at := pageHeader; at <= pageHeader*count; at += pageHeader {
		// An element of a branch page has position, key size (4 bytes each) and the id of a child page (8 bytes). An
		// element of a leaf page has flags, position, key size and value size (4 bytes each).
		position := number(at)
		keySize := number(at + 4)
		valueSize := 0
		if kind == leafPage {
			position, keySize, valueSize = number(at+4), number(at+8), number(at+12)
		}
		if at+position != end {
			return fmt.Errorf("page %d is corrupt", id)
		}

		var err error
		if kind == branchPage {
			err = b.checkPage(binary.NativeEndian.Uint64(page[at+8:]))
		} else if value := page[end+keySize:]; number(at) == bucketEntry {
			if root := binary.NativeEndian.Uint64(value); root != 0 {
				err = b.checkPage(root)
			} else { // a small bucket is part of the page
				err = b.checkElements(0, value[pageHeader:])
			}
		}

		if err != nil {
			return err
		}
		end += keySize + valueSize
	}

	if binary.NativeEndian.Uint64(page) != id || kind != branchPage && kind != leafPage || number(headerOverflow) != (end-1)/b.pageSize {
		return fmt.Errorf("page %d is corrupt", id)
	}
	return nil
}
