package images

import (
	"fmt"
	"path"
	"strings"

	"berth/api"
	"berth/internal/words"
	"berth/model"
)

// noticeForSave returns a notice about what was left out of a saved image and which secrets ended up in it, or an
// empty string if there's nothing to report.
func noticeForSave(saved *model.SavedImage, dataDir string) string {
	var notes []string
	if len(saved.Packages) > 0 {
		notes = append(notes, fmt.Sprintf("packages in %s weren't saved because they're in the data directory "+
			"(install them outside %s and save again)", listPaths(dataDir, saved.Packages), dataDir))
	}
	if len(saved.Logins) > 0 {
		notes = append(notes, "skipped personal files that may contain credentials: "+listPaths("/", saved.Logins))
	}
	if len(saved.Secrets) > 0 {
		findings := api.DescribeFindings(saved.Secrets)
		notes = append(notes, "you can use the image, but can't publish it because it contains "+findings)
	}
	return words.Sanitize(strings.Join(notes, "; "))
}

// maxListedPaths limits how many paths a notice lists.
const maxListedPaths = 50

func listPaths(dir string, names []string) string {
	var paths []string
	for _, name := range names[:min(len(names), maxListedPaths)] {
		paths = append(paths, fmt.Sprintf("%.100s", path.Join(dir, name)))
	}
	if len(names) > maxListedPaths {
		paths = append(paths, "and more")
	}
	return strings.Join(paths, ", ")
}
