package outputs

import (
	"io/fs"
	"path"
	"strings"

	"golang.org/x/sync/singleflight"
)

// Preview describes the outputs that would become results if a running job ended now.
type Preview struct {
	// Dir is the directory that they're in, as the container sees it.
	Dir string
	// Files lists them, relative to Dir. It's the single name "." if the user named Dir, which is taken whole.
	Files []string
	// Top describes the entries of Dir that are or contain such outputs, up to maxPreviewed of them.
	Top []fs.FileInfo
	// Collected is set if berth chose the files by itself. Declared then lists the top-level entries that the job wrote
	// to $BERTH_RESULTS.
	Collected bool
	Declared  []string
	// Missing names the directories that have too many files for Files to list them all, for the user.
	Missing string
}

// maxPreviewed limits Preview.Top.
const maxPreviewed = 1000

// maxListedBytes limits the memory for the names in Preview.Files.
const maxListedBytes = 32 << 20

// previews allows one search per volume at a time, however many requests there are.
var previews singleflight.Group

// ReadPreview returns the outputs of the job that's running on the volume mounted at dir, or nil if there are none.
// Concurrent calls share the result, so callers must not change it.
func ReadPreview(dir string) (*Preview, error) {
	preview, err, _ := previews.Do(dir, func() (any, error) { return readPreview(dir) })
	return preview.(*Preview), err
}

func readPreview(dir string) (*Preview, error) {
	if !IsPending(dir) {
		return nil, nil
	}
	v, err := openVolume(dir)
	if err != nil {
		return nil, err
	}
	defer v.close()

	p := v.plan()
	if p.choice == declaredByFlag {
		names, err := readNames(v.root, p.source, maxPreviewed)
		return &Preview{Dir: v.Job.pathOf(p.source), Files: []string{"."}, Top: v.statAll(p.source, names)}, err
	}
	if len(p.taken) == 0 && len(p.unsearched) == 0 {
		return nil, nil
	}

	preview := &Preview{Dir: v.Job.pathOf(p.source), Collected: true, Declared: v.declaredNames()}
	missing := p.unsearched
	listedBytes := 0
	for _, e := range p.taken {
		complete := v.eachOutput(p.source, e.name, new(maxSearchedPerTop), func(name string, _ fs.FileInfo) {
			listedBytes += len(name)
			if listedBytes <= maxListedBytes {
				preview.Files = append(preview.Files, strings.TrimPrefix(name, p.source+"/"))
			}
		})

		// The job may have added files since the plan.
		isCutShort := !complete || listedBytes > maxListedBytes
		if isCutShort && !e.uncounted {
			missing = append(missing, e)
		}
	}
	preview.Missing = v.describe(missing)

	names := p.takenTop()
	preview.Top = v.statAll(p.source, names[:min(len(names), maxPreviewed)])
	return preview, nil
}

// statAll describes the entries of dir with the given names, if they can be results.
func (v *volume) statAll(dir string, names []string) (infos []fs.FileInfo) {
	for _, base := range names {
		info, err := v.root.Lstat(path.Join(dir, base))
		if err == nil && (info.IsDir() || isLinkable(info)) {
			infos = append(infos, info)
		}
	}
	return infos
}
