package outputs

import (
	"context"
	"errors"
	"io/fs"
	"path"

	"berth/runtime"
)

// helperDir is where berth-helper writes its own files in every container.
const helperDir = rootLayer + "/.berth"

// errMayHaveFiles ends the search of HasNoFiles.
var errMayHaveFiles = errors.New("the job may have made files")

// HasNoFiles reports whether the job on the volume mounted at dir has certainly made no files. No container may be
// running on the volume.
//
// Such a volume is deleted without anybody asking for it. So unlike the search for outputs, this one counts hidden
// files, /tmp and installed packages, and returns false after an error or if there's too much to search.
func HasNoFiles(ctx context.Context, dir string) bool {
	v, err := openVolume(dir)
	if err != nil {
		return false
	}
	defer v.close()

	budget := maxSearchedPerTop
	visit := func(name string, info fs.FileInfo) (enter bool, err error) {
		budget--
		switch {
		case budget < 0:
			return false, errMayHaveFiles
		case info.IsDir():
			// Python writes __pycache__ whenever it imports a module.
			return name != helperDir && path.Base(name) != "__pycache__", nil
		case v.isMadeByJob(name, info):
			return false, errMayHaveFiles
		}
		return false, nil
	}

	// The data directory comes last, because it has the uploaded files, and so takes longest.
	for _, area := range []string{runtime.DiskResults, runtime.DiskPrevious, runtime.DiskOldRoot, rootLayer, runtime.DiskData} {
		if _, err := v.root.Lstat(area); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := walkAll(ctx, v.root, area, visit); err != nil {
			return false
		}
	}
	return true
}

// isMadeByJob reports whether a file may be the job's own, as opposed to the upload's, the setup's or berth's.
func (v *volume) isMadeByJob(name string, info fs.FileInfo) bool {
	switch {
	case !isLinkable(info), name == restoreRecord:
		return false
	case isWithin(name, rootLayer):
		// berth itself creates empty files as mount points, and symlinks to the GPU driver.
		return info.Mode().IsRegular() && info.Size() > 0
	case isWithin(name, runtime.DiskData):
		return !changedAt(info).Before(v.Since) && !v.restoration().wrote(info)
	}
	return true
}
