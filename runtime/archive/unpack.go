package archive

import (
	"archive/tar"
	"bufio"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
	"time"

	"berth/internal/message"
	"berth/internal/platform"
)

// Options configures Unpack.
type Options struct {
	// Name is a new name for the unpacked file or directory, which this package calls "the copy". The archive must then
	// contain a single file, or a single directory with everything else under it. If Name is empty, all entries keep
	// their names.
	Name string
	// Trusted means that the archive comes from the directory's owner, so all names and links are unpacked as is.
	Trusted bool
	// IsCaseSensitive means that the directory's filesystem never treats two spellings as the same name. Unpack then
	// doesn't check for such collisions, which takes memory in proportion to the number of files.
	IsCaseSensitive bool
	// OnBackup, if set, makes Unpack back up the files that it replaces (see backupfile.go), and is called for each backup.
	OnBackup func(name, backup string)
	// IsResult marks the archive as a job's results, which later uploads skip. It requires OnBackup.
	IsResult bool
	// Source identifies where the results come from, and is only used along with IsResult. If the directory holds
	// results from a different source, Unpack first moves them to a subdirectory and calls OnSetAside with its name.
	Source     string
	OnSetAside func(dir string)
	// Rename, if set, returns the path to give an entry instead of name. Both are relative to the copy. It may also change
	// the entry's Linkname. It isn't called for the copy itself, whose name the caller chose.
	Rename func(name string, entry *tar.Header) string
	// Owner, if set, owns the new files, as if that user had unpacked them with a umask of 022.
	Owner *Owner
	// Skip is called for each entry that isn't unpacked, with the reason.
	Skip func(entry *tar.Header, reason string)
}

// Owner is a user and a group.
type Owner struct{ UID, GID int }

// Unpack unpacks an archive into an existing directory:
//
//   - It never follows symlinks, so nothing is written outside the copy. A file replaces a link of the same name, but a
//     directory doesn't, because the link may point to where the caller keeps those files.
//   - All files belong to the caller, and have no setuid, setgid or sticky bits.
//   - An existing file is only replaced once the new one is complete. Existing directories keep their other files.
//   - Blocks of zeros become holes, so a sparse file stays sparse.
//   - From an untrusted archive, it only unpacks files, directories, and links that stay inside the copy (skipReason).
//     No entry can replace a file whose name is spelled differently (nameChecker).
func Unpack(r io.Reader, dir string, o Options) (Stats, error) {
	return unpackWith(r, dir, o, nil /* edits */)
}

// unpackWith implements Unpack. If edits isn't nil, the directory is in a container (see edits.go).
func unpackWith(r io.Reader, dir string, o Options, edits *keptEdits) (Stats, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return Stats{}, err
	}
	defer func() { _ = root.Close() }() // only a handle: no data is lost

	input := &endDetector{r: bufio.NewReaderSize(r, bufferSize)}
	u := &unpacker{
		Options: o,
		root:    root,
		entries: tar.NewReader(input),
		buffer:  make([]byte, bufferSize),
		names:   newNameChecker(root),
		started: time.Now(),
		edits:   edits,
	}
	defer u.closeDir()
	defer u.names.latest.close()

	if o.Name == "" {
		err = u.listResults(func() error { return u.forEachEntry(u.add) })
	} else {
		err = u.addCopy()
	}

	if u.sync != nil {
		if err == nil && input.ended {
			err = fmt.Errorf("read archive: %w", io.ErrUnexpectedEOF)
		}
		err = u.sync.finish(err)
	}
	return u.stats, err
}

// unpacker unpacks an archive's entries under root. It works in one of three modes (see add):
//
//   - A sync updates files that an earlier archive delivered, and can delete them. A global header in a trusted archive
//     starts it (see sync.go).
//   - A download, chosen by Options.OnBackup, backs up the files that it replaces, and keeps a ResultList.
//   - Otherwise, each entry is simply created. In a container, existing files are backed up first (see edits.go).
type unpacker struct {
	Options
	root    *os.Root
	names   *nameChecker
	entries *tar.Reader
	buffer  []byte      // for copying file contents
	ahead   *tar.Header // the next entry, if finalSize has already read it
	stats   Stats

	// dir is the directory of the last regular file, which is kept open for the next one. It's only used on Linux.
	dir     *os.File
	dirName string
	// checked is a directory that's known to exist and to have no symlinks in its path. Only a sync removes
	// directories, and it resets checked when it does.
	checked string

	started time.Time
	sync    *syncer     // nil unless the archive is a sync
	content hash.Hash   // hashes the current file during a sync
	results *ResultList // nil unless OnBackup is set
	edits   *keptEdits  // nil unless the directory is in a container
}

// addCopy unpacks an archive of a single file or directory, and renames it to u.Name.
func (u *unpacker) addCopy() error {
	top, err := u.first()
	if top == nil || err != nil {
		return err
	}

	if top.Typeflag == tar.TypeReg {
		if err := u.listResults(func() error { return u.add(u.Name, top) }); err != nil {
			return err
		}
		return u.checkEnd()
	}

	if err := u.makeDir(u.Name, top.FileInfo().Mode()); err != nil {
		return err
	}

	// Make the copy the new root, so that no entry can escape it.
	u.root, err = u.root.OpenRoot(u.Name)
	if err != nil {
		return err
	}
	defer func() { _ = u.root.Close() }() // only a handle: no data is lost

	// The cached paths were relative to the old root.
	u.checked = ""
	u.names = newNameChecker(u.root)
	defer u.names.latest.close()

	return u.listResults(func() error {
		if err := u.claimResults(); err != nil {
			return err
		}
		return u.forEachEntry(u.add)
	})
}

// claimResults moves aside any results that were downloaded from a different source.
func (u *unpacker) claimResults() error {
	if u.results == nil || u.Source == "" {
		return nil
	}

	movedTo, err := u.results.Claim(u.Source)
	if movedTo != "" {
		u.OnSetAside(movedTo)
	}
	return err
}

// listResults calls addEntries. If OnBackup is set, it records the unpacked files in the directory's result list.
func (u *unpacker) listResults(addEntries func() error) error {
	if u.OnBackup == nil {
		return addEntries()
	}

	u.results = OpenResultList(u.root, u.OnBackup)
	u.results.isPlainCopy = !u.IsResult
	unpackErr := addEntries()

	// Save the list even after an error, so that it covers the files that did arrive.
	saveErr := u.results.Save()
	return cmp.Or(unpackErr, saveErr)
}

// first returns the first entry, which must be a file or directory. It returns nil if the archive is empty.
func (u *unpacker) first() (*tar.Header, error) {
	first, err := u.next()
	if first == nil || err != nil {
		return nil, err
	}
	if first.Typeflag != tar.TypeReg && first.Typeflag != tar.TypeDir {
		return nil, fmt.Errorf("%q isn't a file or directory", first.Name)
	}
	return first, nil
}

// checkEnd returns an error if the archive of a single file continues after the file.
func (u *unpacker) checkEnd() error {
	extra, err := u.next()
	if extra != nil {
		return errors.New("single-file archive has extra entries, which weren't copied")
	}
	return err
}

// next returns the next entry, or nil at the end of the archive. It applies global headers instead of returning them.
func (u *unpacker) next() (entry *tar.Header, err error) {
	for {
		entry, err = u.readHeader()
		if errors.Is(err, io.EOF) {
			return nil, nil
		}
		if err != nil {
			return nil, fmt.Errorf("read archive: %w", err)
		}
		if entry.Typeflag != tar.TypeXGlobalHeader {
			return entry, nil
		}
		u.applyRecords(entry.PAXRecords)
	}
}

// readHeader returns the header that finalSize has read ahead, or else the next one in the archive.
func (u *unpacker) readHeader() (*tar.Header, error) {
	if header := u.ahead; header != nil {
		u.ahead = nil
		return header, nil
	}
	return u.entries.Next()
}

// finalSize returns the real size of the file that was just read. If a file shrinks while it's being packed, Pack pads
// it with zeros and writes the real size in a global header after it, so finalSize has to read one header ahead.
func (u *unpacker) finalSize(file *tar.Header) int64 {
	next, err := u.entries.Next()
	if err != nil {
		return file.Size // the error isn't lost, because the next call to Next returns it again
	}
	u.ahead = next

	size, err := strconv.ParseInt(next.PAXRecords[sizeRecord], 10, 64)
	if next.Typeflag != tar.TypeXGlobalHeader || err != nil || size < 0 {
		return file.Size
	}
	return min(size, file.Size)
}

// forEachEntry calls add for each remaining entry. If Options.Name is set, add receives paths relative to the copy.
func (u *unpacker) forEachEntry(add func(name string, entry *tar.Header) error) error {
	for {
		entry, err := u.next()
		if entry == nil || err != nil {
			return err
		}

		name := path.Clean(entry.Name)
		if !isLocal(name) {
			return fmt.Errorf("copy aborted: archive entry %q is outside the target directory", entry.Name)
		}

		if u.Name != "" {
			_, relPath, _ := strings.Cut(name, "/")
			name = path.Clean(relPath)
		}

		if u.Rename != nil {
			name = u.Rename(name, entry)
		}
		if err := add(name, entry); err != nil {
			return fmt.Errorf("copy %q: %w", entry.Name, err)
		}
	}
}

// add unpacks one entry. If that fails with a refusal, it reports the entry to Options.Skip and returns nil.
func (u *unpacker) add(name string, entry *tar.Header) (err error) {
	// PackCode sets modification times to the Unix epoch, which stands for the time of unpacking.
	if u.Trusted && entry.ModTime.Unix() == 0 {
		entry.ModTime = u.started
	}

	switch {
	case u.sync != nil:
		err = u.sync.add(name, entry)
	case u.results != nil:
		err = u.results.add(name, func() error { return u.create(name, entry) })
	default:
		err = u.createKeepingEdits(name, entry)
	}

	if reason, ok := errors.AsType[refusal](err); ok {
		u.Skip(entry, string(reason))
		return nil
	}
	return err
}

// create unpacks one entry as name. A file or link only appears under that name once it's complete.
func (u *unpacker) create(name string, entry *tar.Header) error {
	if reason := u.skipReason(name, entry); reason != "" {
		return refusal(reason)
	}
	if entry.Typeflag == tar.TypeSymlink && platform.IsWindows {
		// Creating symlinks requires a privilege on Windows, and IsInside only understands Unix paths.
		return refusal(fmt.Sprintf("can't create symlink to %.200q on Windows", entry.Linkname))
	}
	if entry.Typeflag == tar.TypeDir {
		return u.makeDir(name, entry.FileInfo().Mode())
	}

	dir := path.Dir(name)
	if err := u.makeDir(dir, fs.ModePerm); err != nil {
		return err
	}
	if err := u.checkName(name); err != nil {
		return err
	}

	var err error
	switch entry.Typeflag {
	case tar.TypeSymlink:
		err = u.replace(name, func(temporary string) error {
			return u.root.Symlink(entry.Linkname, temporary)
		})
	case tar.TypeLink:
		// Return without calling setOwner, because a hard link shares its target's owner and mode.
		return u.replace(name, func(temporary string) error {
			return u.root.Link(path.Clean(entry.Linkname), temporary)
		})
	default:
		err = u.addFile(name, entry)
	}
	if err != nil {
		return err
	}
	return u.setOwner(name, entry.FileInfo().Mode())
}

// setOwner gives a new file to Options.Owner, if there is one, and applies a umask of 022 to its mode.
func (u *unpacker) setOwner(name string, mode fs.FileMode) error {
	if u.Owner == nil {
		return nil
	}

	if err := u.root.Lchown(name, u.Owner.UID, u.Owner.GID); err != nil {
		return err
	}
	if mode&fs.ModeSymlink != 0 {
		return nil
	}
	return u.root.Chmod(name, mode.Perm()&^0o022)
}

// checkName returns a refusal if name isn't safe to create on this filesystem. See nameChecker.
func (u *unpacker) checkName(name string) error {
	if u.Trusted || u.IsCaseSensitive {
		return nil
	}
	return u.names.check(name)
}

// replace calls create with a temporary name next to name, and then renames the new file into place, replacing any
// existing file or link.
func (u *unpacker) replace(name string, create func(temporary string) error) error {
	temporary := path.Join(path.Dir(name), ".berth-"+rand.Text())
	err := create(temporary)
	if err == nil {
		err = u.rename(temporary, name)
	}
	if err != nil {
		_ = u.root.Remove(temporary) // it may not exist
	}
	return err
}

// rename renames a file. It will replace a file or link, but not a device, pipe or directory.
func (u *unpacker) rename(from, to string) error {
	if info, err := u.root.Lstat(to); err == nil && !isFileOrSymlink(info) {
		return errors.New("a directory, device or pipe with that name already exists")
	}
	return u.root.Rename(from, to)
}

func isFileOrSymlink(info fs.FileInfo) bool {
	return info.Mode().IsRegular() || info.Mode().Type() == fs.ModeSymlink
}

// makeDir creates a directory and its missing parents. New directories are always writable by their owner, regardless
// of mode.
func (u *unpacker) makeDir(dir string, mode fs.FileMode) error {
	if dir == "." || dir == u.checked || strings.HasPrefix(u.checked, dir+"/") {
		return nil // already known to exist
	}
	if err := u.makeDir(path.Dir(dir), fs.ModePerm); err != nil {
		return err
	}
	if err := u.checkName(dir); err != nil {
		return err
	}

	info, err := u.root.Lstat(dir)
	exists := err == nil
	if exists {
		// Windows junctions show up as irregular files.
		fileType := info.Mode().Type()
		if fileType == fs.ModeSymlink || fileType == fs.ModeIrregular {
			return message.Errorf("won't copy through symlink %q at the destination", dir).
				Advise("Delete the link, or copy directly to its target")
		}
	}

	// If a file is in the way, Mkdir provides the error.
	if !exists || !info.IsDir() {
		if err := u.root.Mkdir(dir, mode.Perm()|0o700); err != nil {
			return err
		}
		if err := u.setOwner(dir, mode|0o700); err != nil {
			return err
		}
	}

	u.checked = dir
	return nil
}

func (u *unpacker) closeDir() {
	if u.dir != nil {
		_ = u.dir.Close() // closing a directory loses no data
		u.dir = nil
	}
}
