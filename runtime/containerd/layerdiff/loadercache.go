package layerdiff

import (
	"bytes"
	"encoding/binary"
)

const (
	loaderCache    = "/etc/ld.so.cache"
	maxLoaderCache = 16 << 20 // in bytes
)

// glibc's dynamic loader cache consists of a header, a sorted table with one entry per library, and the strings that
// the entries point to. Old versions of glibc put a second table, in a legacy format, before the header. They don't
// read that table themselves, so it's left alone.
const (
	cacheMagic      = "glibc-ld.so.cache1.1"
	cacheHeaderSize = 48
	cacheEntrySize  = 24
	cachePathField  = 8 // where an entry stores the offset of its library's path, relative to the header
)

// removeFromLoaderCache edits the loader cache in data in place, dropping the table entries for which remove returns
// true. The strings don't move. If data doesn't contain a cache in this format, it's left unchanged.
func removeFromLoaderCache(data []byte, remove func(library string) bool) {
	start := bytes.Index(data, []byte(cacheMagic))
	if start < 0 || len(data)-start < cacheHeaderSize {
		return
	}

	cache := data[start:]
	countField := cache[len(cacheMagic):]
	table := cache[cacheHeaderSize:]
	count := int(binary.NativeEndian.Uint32(countField))
	if count > len(table)/cacheEntrySize {
		return
	}

	// Move the entries that stay to the front of the table.
	remaining := 0
	for i := range count {
		entry := table[i*cacheEntrySize:][:cacheEntrySize]
		offset := int(binary.NativeEndian.Uint32(entry[cachePathField:]))
		offset = min(offset, len(cache)) // the file is untrusted
		library, _, _ := bytes.Cut(cache[offset:], []byte{0})
		if remove(string(library)) {
			continue
		}

		copy(table[remaining*cacheEntrySize:], entry)
		remaining++
	}
	binary.NativeEndian.PutUint32(countField, uint32(remaining)) // #nosec G115 -- at most count
}
