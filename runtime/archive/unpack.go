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

// Options are the options of Unpack.
type Options struct {
	// Name is a new name for the unpacked file or directory ("the copy"). The archive must then contain a single file,
	// or a single directory with everything else below it. If Name is empty, all entries keep their names.
	Name string
	// Trusted means that the archive comes from the owner of the directory. All names and links
	// are then unpacked as they are.
	Trusted bool
	// IsCaseSensitive means that the directory's filesystem tells all names apart. That skips nameChecker, whose memory
	// grows with the number of files.
	IsCaseSensitive bool
	// OnBackup, if set, records the copy in a ResultList, and is passed to OpenResultList. It requires Name.
	OnBackup func(name, backup string)
	// Source, if set with OnBackup, is passed to ResultList.Claim when the archive of a directory begins. OnSetAside is
	// then called with the subdirectory that other results were moved to, if there were any.
	Source     string
	OnSetAside func(dir string)
	// Exclude, if set, leaves out the entries for which it returns true. It gets the path below the copy, and isn't
	// called for the copy itself, whose name the caller chose.
	Exclude func(name string, entry *tar.Header) bool
	// Owner, if set, gets the new files, as if it had unpacked them with the umask 022.
	Owner *Owner
	// Skip is called for each entry that isn't unpacked, with the reason.
	Skip func(entry *tar.Header, reason string)
}

// Owner is a user and a group.
type Owner struct{ UID, GID int }

// Unpack unpacks an archive into an existing directory:
//
//   - Nothing outside of the copy is written, because no link is followed. A file replaces a link of
//     the same name, but a directory doesn't: the link may lead to the place where the caller keeps
//     the files.
//   - All files belong to the caller, and have no setuid, setgid and sticky bits.
//   - An existing file is replaced when the new one is complete. Existing directories stay, with
//     their other files.
//   - Blocks of zeros become holes, so a sparse file stays sparse.
//   - From an archive that isn't trusted, only files, directories and links within the copy are
//     unpacked (skipReason), and no name replaces a file with another spelling (nameChecker).
func Unpack(r io.Reader, dir string, o Options) (Stats, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return Stats{}, err
	}
	defer func() { _ = root.Close() }() // only a handle: no data is lost

	u := &unpacker{
		Options: o,
		root:    root,
		entries: tar.NewReader(bufio.NewReaderSize(r, bufferSize)),
		buffer:  make([]byte, bufferSize),
	}

	u.names = newNameChecker(root)
	u.started = time.Now()
	defer u.closeDir()
	defer u.names.latest.close()

	if o.Name == "" {
		err = u.forEachEntry(u.add)
	} else {
		err = u.addCopy()
	}

	if u.sync != nil { // also after an error, because some files have been replaced
		err = cmp.Or(err, u.sync.saveBase())
	}
	return u.stats, err
}

// unpacker writes entries below root.
type unpacker struct {
	Options
	root    *os.Root
	names   *nameChecker // of root
	entries *tar.Reader
	buffer  []byte      // for the content of files
	ahead   *tar.Header // the next entry, if finalSize has read it
	stats   Stats
	dir     *os.File // on Linux, the directory of the last regular file, kept open for the next file
	dirName string
	// checked is a directory that exists and whose path has no link. Only a sync removes directories, and it
	// resets checked.
	checked string

	started time.Time
	sync    *syncer   // nil unless the archive is a sync
	content hash.Hash // of the current file, during a sync
	results *ResultList
}

// addCopy unpacks an archive of one file or one directory under the name Name.
func (u *unpacker) addCopy() error {
	first, err := u.first()
	if first == nil || err != nil {
		return err
	}

	if first.Typeflag == tar.TypeReg {
		if err := u.listResults(func() error { return u.add(u.Name, first) }); err != nil {
			return err
		}
		return u.checkEnd()
	}
	if err := u.makeDir(u.Name, first.FileInfo().Mode()); err != nil {
		return err
	}
	if u.root, err = u.root.OpenRoot(u.Name); err != nil { // no entry can leave the copy
		return err
	}
	defer func() { _ = u.root.Close() }()

	u.checked, u.names = "", newNameChecker(u.root)
	defer u.names.latest.close()

	return u.listResults(func() error {
		if err := u.claimResults(); err != nil {
			return err
		}
		return u.forEachEntry(u.add)
	})
}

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

func (u *unpacker) listResults(unpack func() error) error {
	if u.OnBackup == nil {
		return unpack()
	}
	u.results = OpenResultList(u.root, u.OnBackup)
	return cmp.Or(unpack(), u.results.Save())
}

// first returns the first entry of an archive of one file or one directory, or nil if the archive is empty.
func (u *unpacker) first() (*tar.Header, error) {
	first, err := u.next()
	if first != nil && first.Typeflag != tar.TypeReg && first.Typeflag != tar.TypeDir {
		return nil, fmt.Errorf("%q isn't a file or directory", first.Name)
	}
	return first, err
}

// checkEnd returns an error if the archive of a single file continues after the file.
func (u *unpacker) checkEnd() error {
	more, err := u.next()
	if more != nil {
		return errors.New("single-file archive has extra entries, which weren't copied")
	}
	return err
}

// next returns the next entry, or nil at the end of the archive. Global headers aren't entries.
func (u *unpacker) next() (entry *tar.Header, err error) {
	entry = u.ahead
	u.ahead = nil
	for entry == nil || entry.Typeflag == tar.TypeXGlobalHeader {
		if entry != nil {
			u.applyRecords(entry.PAXRecords)
		}

		entry, err = u.entries.Next()
		if errors.Is(err, io.EOF) {
			return nil, nil
		}
		if err != nil {
			return nil, fmt.Errorf("read archive: %w", err)
		}
	}
	return entry, nil
}

// finalSize returns the size of the file that was just read. If a file becomes shorter while it is packed, Pack fills it
// up with zeros, and writes the real size in a global header after the file. So finalSize reads one header ahead.
func (u *unpacker) finalSize(file *tar.Header) int64 {
	next, err := u.entries.Next()
	if err != nil {
		return file.Size // the next call of Next returns the same error
	}
	u.ahead = next
	size, err := strconv.ParseInt(next.PAXRecords[sizeRecord], 10, 64)
	if next.Typeflag != tar.TypeXGlobalHeader || err != nil || size < 0 {
		return file.Size
	}
	return min(size, file.Size)
}

// forEachEntry calls add for all remaining entries. With Options.Name, add gets the path below the copied directory.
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
			_, below, _ := strings.Cut(name, "/")
			name = path.Clean(below)
		}

		if u.Exclude != nil && u.Exclude(name, entry) {
			continue
		}
		if err := add(name, entry); err != nil {
			return fmt.Errorf("copy %q: %w", entry.Name, err)
		}
	}
}

// add unpacks or skips one entry.
func (u *unpacker) add(name string, entry *tar.Header) (err error) {
	if u.Trusted && entry.ModTime.Unix() == 0 { // see PackCode
		entry.ModTime = u.started
	}

	switch {
	case u.sync != nil:
		err = u.sync.add(name, entry)
	case u.results != nil:
		err = u.results.add(name, func() error { return u.create(name, entry) })
	default:
		err = u.create(name, entry)
	}

	if reason, ok := errors.AsType[refusal](err); ok {
		u.Skip(entry, string(reason))
		return nil
	}
	return err
}

// create unpacks one entry under a name below root. A file or link gets its name when it is complete.
func (u *unpacker) create(name string, entry *tar.Header) error {
	if reason := u.skipReason(name, entry); reason != "" {
		return refusal(reason)
	}
	if entry.Typeflag == tar.TypeSymlink && platform.IsWindows { // links need a privilege there, and IsInside knows only the paths of Unix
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
		err = u.replace(name, func(temporary string) error { return u.root.Symlink(entry.Linkname, temporary) })
	case tar.TypeLink:
		return u.replace(name, func(temporary string) error { return u.root.Link(path.Clean(entry.Linkname), temporary) })
	default:
		err = u.addFile(name, entry)
	}

	if err != nil {
		return err
	}
	return u.setOwner(name, entry.FileInfo().Mode())
}

func (u *unpacker) setOwner(name string, mode fs.FileMode) error {
	if u.Owner == nil {
		return nil
	}
	if err := u.root.Lchown(name, u.Owner.UID, u.Owner.GID); err != nil || mode&fs.ModeSymlink != 0 {
		return err
	}
	return u.root.Chmod(name, mode.Perm()&^0o022)
}

func (u *unpacker) checkName(name string) error {
	if u.Trusted || u.IsCaseSensitive {
		return nil
	}
	return u.names.check(name)
}

// replace calls create with a temporary name in the directory of name, and then gives the new file the name, also if
// a file or link with the name exists.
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

// rename replaces a file or link, but no device, pipe or directory.
func (u *unpacker) rename(from, to string) error {
	if info, err := u.root.Lstat(to); err == nil && !info.Mode().IsRegular() && info.Mode().Type() != fs.ModeSymlink {
		return errors.New("a directory, device or pipe with that name already exists")
	}
	return u.root.Rename(from, to)
}

// makeDir creates a directory and its missing parents. The owner may write to each new directory, whatever mode says.
func (u *unpacker) makeDir(dir string, mode fs.FileMode) error {
	if dir == "." || dir == u.checked || strings.HasPrefix(u.checked, dir+"/") {
		return nil
	}
	if err := u.makeDir(path.Dir(dir), fs.ModePerm); err != nil {
		return err
	}
	if err := u.checkName(dir); err != nil {
		return err
	}

	info, err := u.root.Lstat(dir)
	if err == nil && (info.Mode().Type() == fs.ModeSymlink || info.Mode().Type() == fs.ModeIrregular) { // a junction of Windows is irregular
		return message.Errorf("won't copy through symlink %q at the destination", dir).
			Advise("Delete the link, or copy directly to its target")
	}

	if err != nil || !info.IsDir() {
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
		_ = u.dir.Close() // error ignored: closing a directory loses no data
		u.dir = nil
	}
}
