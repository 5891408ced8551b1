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

// An image layer marks a file as deleted with a whiteout: an entry with whiteoutPrefix in front of the file's name. A
// whiteout for opaqueName hides everything that lower layers have in that directory.
const (
	whiteoutPrefix = ".wh."
	opaqueName     = whiteoutPrefix + ".opq"
)

// walker turns a container's changes into an image layer. It walks this process's root directory, which is the upper
// directory of the container's overlay, and passes the files to containerd's layer writer. That writer automatically
// adds each file's parent directories.
type walker struct {
	home    string // home directory of the container's user
	isSetup bool   // see Request.IsSetup
	output  *layerOutput
	changes *archive.ChangeWriter
	report  Report
}

// layerOutput counts the bytes written to a layer against its size limit.
type layerOutput struct {
	io.Writer
	left int64 // bytes until the limit is reached
}

func (o *layerOutput) Write(p []byte) (int, error) {
	o.left -= int64(len(p))
	return o.Writer.Write(p)
}

func newWalker(request Request, layer io.Writer) *walker {
	output := &layerOutput{Writer: layer, left: request.MaxBytes}
	return &walker{home: request.Home, isSetup: request.IsSetup, output: output, changes: archive.NewChangeWriter(output, "/")}
}

// writeLayer visits every file under the root, and then finishes the tar stream.
func (w *walker) writeLayer() error {
	err := filepath.WalkDir("/", func(name string, _ fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = os.Lstat(name)
		}

		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil // the container has deleted the file in the meantime
		case errors.Is(err, unix.ENAMETOOLONG):
			return fmt.Errorf("directories in %.100s are nested too deeply. Delete them and try again", name)
		case err != nil:
			return err
		case name == "/":
			return nil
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
	case strings.HasPrefix(info.Name(), whiteoutPrefix):
		// In a layer, this name would mean a deletion.
		return leaveOut(info)

	case isWhiteout(info):
		return w.changes.HandleChange(continuity.ChangeKindDelete, name, nil, nil)

	case holdsCredentials(name, w.home) || (!w.isSetup && isPersonal(name, w.home, name)):
		// Others may use the image, so keep credentials out of it, and tell the user.
		if len(w.report.Logins) < maxReported {
			w.report.Logins = append(w.report.Logins, name)
		}
		return leaveOut(info)

	case createdByBerth(name, info) || path.Dir(name) == "/tmp" || info.Mode()&fs.ModeDevice != 0:
		// berth's own files, temporary files and device nodes belong to this container, not to the image.
		return leaveOut(info)

	case info.IsDir() && hasAttribute(name, "trusted.overlay.opaque"):
		// The directory hides its counterpart in the lower layers. Write only the opaque marker, since the writer
		// adds the directory itself as the marker's parent.
		return w.changes.HandleChange(continuity.ChangeKindDelete, path.Join(name, opaqueName), nil, nil)

	case hasAttribute(name, mountPointAttribute) && (info.IsDir() || info.Size() == 0):
		// Leave out the mount point, but keep walking. If the user has put files in the directory, the writer still
		// adds it as their parent.
		return nil
	}
	return w.add(name, info)
}

// leaveOut returns the value that makes filepath.WalkDir skip a file, or a directory and everything in it.
func leaveOut(info fs.FileInfo) error {
	if info.IsDir() {
		return filepath.SkipDir
	}
	return nil
}

// add writes a file to the layer, and fails if it doesn't fit.
func (w *walker) add(name string, info fs.FileInfo) (err error) {
	// A sparse file counts with its full size, because the layer stores its holes as zeros.
	if info.Size() > w.output.left {
		w.report.TooLarge = name
		return errors.New("layer is too large")
	}

	if name == loaderCache && info.Size() <= maxLoaderCache {
		err = w.addLoaderCache(info)
	} else {
		err = w.changes.HandleChange(continuity.ChangeKindAdd, name, info, nil)
	}

	// ErrWriteTooLong means that the file has grown, as logs do. It's saved with its earlier size.
	if err != nil && !errors.Is(err, tar.ErrWriteTooLong) {
		return fmt.Errorf("%s probably changed during the save (%w). Try again, or stop the instance first", name, err)
	}
	return nil
}

// addLoaderCache adds the dynamic loader's cache without the GPU driver's entries. It temporarily redirects the layer
// to a buffer, and edits the tar entry there. The tar header stays valid, because the edit doesn't change the size.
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

// isWhiteout reports whether a file is overlayfs's marker for a deleted file.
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
