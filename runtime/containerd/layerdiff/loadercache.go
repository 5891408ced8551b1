package layerdiff

import (
	"bytes"
	"encoding/binary"
)

const (
	loaderCache    = "/etc/ld.so.cache"
	maxLoaderCache = 16 << 20 // bytes
)

// The cache of glibc's dynamic loader has a header, a sorted table with an entry for each library, and texts. Old versions
// of glibc put a table in an older format before the header, which they don't read themselves.
const (
	cacheMagic      = "glibc-ld.so.cache1.1"
	cacheHeaderSize = 48
	cacheEntrySize  = 24
	cachePathField  = 8 // position in an entry of the offset of the library's path, which counts from the header
)

// removeFromLoaderCache removes entries from the table of the cache that data contains. All texts keep their places.
// Data in another format stays as it is.
func removeFromLoaderCache(data []byte, isRemoved func(library string) bool) {
	begin := bytes.Index(data, []byte(cacheMagic))
	if begin < 0 || len(data)-begin < cacheHeaderSize {
		return
	}

	cache := data[begin:]
	countField := cache[len(cacheMagic):]
	table := cache[cacheHeaderSize:]
	count := int(binary.NativeEndian.Uint32(countField))
	remaining := 0
	if count > len(table)/cacheEntrySize {
		return
	}

	for i := range count {
		entry := table[i*cacheEntrySize:][:cacheEntrySize]
		offset := min(int(binary.NativeEndian.Uint32(entry[cachePathField:])), len(cache))
		if library, _, _ := bytes.Cut(cache[offset:], []byte{0}); !isRemoved(string(library)) {
			copy(table[remaining*cacheEntrySize:], entry)
			remaining++
		}
	}
	binary.NativeEndian.PutUint32(countField, uint32(remaining)) // #nosec G115 -- at most count
}
