package layerdiff

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/containerd/containerd/v2/pkg/archive"
	continuity "github.com/containerd/continuity/fs"
	"golang.org/x/sys/unix"
)

// whiteoutPrefix begins the names with which a layer deletes files. The deletion of opaqueName hides all files that lower
// layers have in a directory.
const (
	whiteoutPrefix = ".wh."
	opaqueName     = whiteoutPrefix + ".opq"
)

// walker passes the files of the root directory, which is the upper directory of an overlay, to containerd's writer of
// layers. That writer adds the parents of each file.
type walker struct {
	home    string
	output  *layerOutput
	changes *archive.ChangeWriter
	report  Report
}

// layerOutput counts the bytes of a layer.
type layerOutput struct {
	io.Writer
	left int64
}

func (o *layerOutput) Write(p []byte) (int, error) {
	o.left -= int64(len(p))
	return o.Writer.Write(p)
}

func newWalker(request Request, layer io.Writer) *walker {
	output := &layerOutput{layer, request.MaxBytes}
	return &walker{home: request.Home, output: output, changes: archive.NewChangeWriter(output, "/")}
}

func (w *walker) writeLayer() error {
	err := filepath.WalkDir("/", func(name string, _ fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = os.Lstat(name)
		}

		switch {
		case errors.Is(err, fs.ErrNotExist) || name == "/" && err == nil: // the container may have deleted the file
			return nil
		case errors.Is(err, unix.ENAMETOOLONG):
			return fmt.Errorf("directories in %.100s are nested too deeply. Delete them and try again", name)
		case err != nil:
			return err
		}
		return w.visit(name, info)
	})

	if err != nil {
		return err
	}
	return w.changes.Close()
}

// visit adds a file to the layer, or leaves it out.
func (w *walker) visit(name string, info fs.FileInfo) error {
	switch {
	case strings.HasPrefix(info.Name(), whiteoutPrefix): // a layer can't have such a file
	case isWhiteout(info):
		return w.changes.HandleChange(continuity.ChangeKindDelete, name, nil, nil)
	case isLogin(name, w.home):
		if len(w.report.Logins) < maxReported {
			w.report.Logins = append(w.report.Logins, name)
		}
	case isOfBerth(name, info), path.Dir(name) == "/tmp", info.Mode()&fs.ModeDevice != 0:
	case info.IsDir() && hasAttribute(name, "trusted.overlay.opaque"):
		// The writer adds the directory itself as the parent.
		return w.changes.HandleChange(continuity.ChangeKindDelete, path.Join(name, opaqueName), nil, nil)
	case hasAttribute(name, mountPointAttribute) && (info.IsDir() || info.Size() == 0):
		return nil // the writer adds such a directory only as the parent of other files
	default:
		return w.add(name, info)
	}

	if info.IsDir() {
		return filepath.SkipDir
	}
	return nil
}

func (w *walker) add(name string, info fs.FileInfo) (err error) {
	if info.Size() > w.output.left { // also for a sparse file, whose holes the layer would have as zeros
		w.report.TooLarge = name
		return errors.New("layer is too large")
	}

	if name == loaderCache && info.Size() <= maxLoaderCache {
		err = w.addLoaderCache(info)
	} else {
		err = w.changes.HandleChange(continuity.ChangeKindAdd, name, info, nil)
	}

	if err != nil && !errors.Is(err, tar.ErrWriteTooLong) { // a file that grows, such as a log, is saved with its earlier size
		return fmt.Errorf("%s probably changed during the save (%w). Try again, or stop the instance first", name, err)
	}
	return nil
}

// addLoaderCache adds the cache of the dynamic loader without the GPU driver. The change keeps the size of the file, so
// addLoaderCache makes the change in the output of the writer.
func (w *walker) addLoaderCache(info fs.FileInfo) error {
	var entry bytes.Buffer
	layer := w.output.Writer
	w.output.Writer = &entry
	err := w.changes.HandleChange(continuity.ChangeKindAdd, loaderCache, info, nil)
	w.output.Writer = layer
	removeFromLoaderCache(entry.Bytes(), isDriverLibrary)
	_, writeErr := entry.WriteTo(layer)
	return errors.Join(err, writeErr)
}

// isWhiteout reports whether a file is the mark of overlayfs for a deleted file.
func isWhiteout(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && info.Mode()&fs.ModeCharDevice != 0 && stat.Rdev == 0
}

// hasAttribute reports whether an extended attribute of a file has the value "y".
func hasAttribute(name, attribute string) bool {
	var value [1]byte
	n, err := unix.Lgetxattr(name, attribute, value[:])
	return err == nil && n == 1 && value[0] == 'y'
}
