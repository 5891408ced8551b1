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

// This file checks the Raft log's database for corruption at startup, from the bottom up: first bbolt's page structure,
// which it parses by hand, and then the checksums of the log entries and of Raft's term and vote.

// check verifies the whole file before anything is written to it, and loads Raft's term and vote into l.values.
func (l *boltLog) check(path string) error {
	options := boltOptions()
	options.ReadOnly = true
	var err error
	l.BoltStore, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: options})
	if err != nil {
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
	if err != nil {
		return err
	}
	if first == 0 {
		return nil // the log is empty
	}
	last, err := l.LastIndex()
	if err != nil {
		return err
	}

	for i := first; i <= last; i++ {
		err := l.GetLog(i, &raft.Log{})
		if errors.Is(err, raft.ErrLogNotFound) {
			return fmt.Errorf("entry %d is missing", i)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readValues verifies the checksum of Raft's term and vote, and loads them into l.values.
func (l *boltLog) readValues() error {
	checksummed, err := l.BoltStore.Get(valuesKey)
	if errors.Is(err, ErrKeyNotFound) {
		// Raft writes a term before its first entry, so the values may be missing only if the log is empty.
		last, lastErr := l.LastIndex()
		if last == 0 {
			return lastErr
		}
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

// The file is an array of pages. The first two are meta pages, which point to the root of a tree. In that tree, each
// element of a branch page points to a child page, and each element of a leaf page holds a key and a value. A value can
// be a bucket, which is another tree. Branch and leaf pages are laid out like this:
//
//	page header | one header per element | each element's key and value, without gaps
const (
	pageHeader    = 16 // size in bytes of a page header
	elementHeader = 16 // size in bytes of an element's header
	bucketHeader  = 16 // size in bytes of a bucket's header, which starts with the ID of its root page

	branchPage  = 1 // page kind
	leafPage    = 2 // page kind
	bucketEntry = 1 // flags of a leaf element whose value is a bucket
)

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
// Both meta pages must be intact. bbolt alternates between them, and if the newer one were damaged, bbolt would
// silently lose the last transaction. A power failure can't damage either, because a meta page's content fits in one
// sector.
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

	fd := int(f.Fd()) // #nosec G115 -- a file descriptor
	content, err := unix.Mmap(fd, 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	defer unix.Munmap(content) //nolint:errcheck // nothing was written

	// The file uses the page size of the kernel that created it, which varies between arm64 kernels.
	pageSize := binary.NativeEndian.Uint32(content[pageHeader+metaPageSize:])
	b := &boltFile{content: content, pageSize: int(pageSize), checked: map[uint64]bool{}}

	// Verify both meta pages, and take the root page from the newer one.
	var root, newestTransaction uint64
	for page := range 2 {
		meta := content[page*b.pageSize+pageHeader:]
		sum := fnv.New64a()
		sum.Write(meta[:metaChecksum])
		if sum.Sum64() != binary.NativeEndian.Uint64(meta[metaChecksum:]) {
			return fmt.Errorf("checksum mismatch in meta page %d", page)
		}

		if transaction := binary.NativeEndian.Uint64(meta[metaTransaction:]); transaction >= newestTransaction {
			root = binary.NativeEndian.Uint64(meta[metaRoot:])
			newestTransaction = transaction
		}
	}
	return b.checkPage(root)
}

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
	uint32At := func(offset int) int { return int(binary.NativeEndian.Uint32(page[offset:])) }
	kind := binary.NativeEndian.Uint16(page[headerKind:])
	count := int(binary.NativeEndian.Uint16(page[headerCount:]))

	// end is where the data checked so far ends. The first key follows the page header and the element headers.
	end := pageHeader + count*elementHeader
	for i := range count {
		at := pageHeader + i*elementHeader // the offset of this element's header

		// A branch element has a position and key size (4 bytes each), and a child page ID (8 bytes). A leaf element
		// has flags, a position, a key size and a value size (4 bytes each). The position is the distance from the
		// element's header to its key.
		var position, keySize, valueSize int
		if kind == leafPage {
			position = uint32At(at + 4)
			keySize = uint32At(at + 8)
			valueSize = uint32At(at + 12)
		} else {
			position = uint32At(at)
			keySize = uint32At(at + 4)
		}
		if at+position != end {
			return fmt.Errorf("page %d is corrupt", id)
		}

		if kind == branchPage {
			child := binary.NativeEndian.Uint64(page[at+8:])
			if err := b.checkPage(child); err != nil {
				return err
			}
		} else {
			value := page[end+keySize:]
			if flags := uint32At(at); flags == bucketEntry {
				if err := b.checkBucket(value); err != nil {
					return err
				}
			}
		}
		end += keySize + valueSize
	}

	// Now that the size of the content is known, verify the page header.
	storedID := binary.NativeEndian.Uint64(page)
	knownKind := kind == branchPage || kind == leafPage
	wantOverflow := (end - 1) / b.pageSize
	if storedID != id || !knownKind || uint32At(headerOverflow) != wantOverflow {
		return fmt.Errorf("page %d is corrupt", id)
	}
	return nil
}

// checkBucket verifies the bucket that a leaf element's value describes.
func (b *boltFile) checkBucket(value []byte) error {
	root := binary.NativeEndian.Uint64(value)
	if root == 0 {
		// A small bucket has no pages of its own. Its only page is stored in the value, with the ID 0.
		return b.checkElements(0, value[bucketHeader:])
	}
	return b.checkPage(root)
}
