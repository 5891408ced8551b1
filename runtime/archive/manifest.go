package archive

import (
	"archive/tar"
	"bufio"
	"crypto/sha256"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"berth/internal/platform"
)

// Manifest maps the paths in a directory tree to their versions. A version is a short fingerprint of a file, such as a
// hash of its content, that changes when the file does.
type Manifest map[string]string

const (
	dirVersion       = "dir" // the version of every directory
	maxManifestBytes = 256 << 20
)

// Encode returns one line per path. Unlike JSON, the format preserves names that aren't UTF-8.
func (m Manifest) Encode() (text []byte) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		text = fmt.Appendf(text, "%s %q\n", m[name], name)
	}
	return text
}

// DecodeManifest reads the output of Encode, and skips other lines.
func DecodeManifest(r io.Reader) (Manifest, error) {
	m := Manifest{}
	lines := bufio.NewScanner(io.LimitReader(r, maxManifestBytes))
	for lines.Scan() {
		version, quoted, _ := strings.Cut(lines.Text(), " ")
		if name, err := strconv.Unquote(quoted); err == nil {
			m[name] = version
		}
	}
	return m, lines.Err()
}

// LoadManifest returns as much of a manifest file as it can read.
func LoadManifest(root *os.Root, name string) Manifest {
	file, err := root.OpenFile(name, platform.ReadFlags, 0)
	if err != nil {
		return Manifest{}
	}
	defer file.Close()

	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		return Manifest{}
	}

	m, _ := DecodeManifest(file) // after a read error, m still holds the earlier lines
	return m
}

// replaceFile replaces a file atomically. If name is a symlink, it replaces the link instead of following it.
func replaceFile(root *os.Root, name string, text []byte) error {
	u := &unpacker{root: root}
	return u.replace(name, func(temporary string) error {
		return root.WriteFile(temporary, text, 0o644)
	})
}

// HashEntries reads a tar archive and returns the content version of each entry. These are the same versions that the
// destination of a Sync records.
func HashEntries(r io.Reader) (Manifest, error) {
	m := Manifest{}
	u := &unpacker{entries: tar.NewReader(bufio.NewReaderSize(r, bufferSize))}
	buffer := make([]byte, bufferSize)
	err := u.forEachEntry(func(name string, entry *tar.Header) error {
		content := sha256.New()
		_, err := io.CopyBuffer(content, u.entries, buffer)
		m[name] = contentVersion(entry.FileInfo().Mode(), entry.Linkname, content)
		return err
	})
	return m, err
}

// contentVersion returns a version that covers the same things git tracks: the file's type, content and executable bit.
// It ignores the other mode bits, because they depend on the umask. target is only used for symlinks, and content is
// only used for regular files.
func contentVersion(mode fs.FileMode, target string, content hash.Hash) string {
	switch {
	case mode.IsDir():
		return dirVersion
	case mode.Type() == fs.ModeSymlink:
		return fmt.Sprintf("link:%.16x", sha256.Sum256([]byte(target)))
	case !mode.IsRegular():
		return unknownVersion
	case mode&0o100 != 0: // executable by its owner
		return fmt.Sprintf("exec:%.16x", content.Sum(nil))
	}
	return fmt.Sprintf("file:%.16x", content.Sum(nil))
}
