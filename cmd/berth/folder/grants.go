package folder

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"berth/cmd/berth/output"
)

// grants is the content of the file that stores, for one folder, what the user has allowed each container image to get.
// berth up asks the user before an image gets local files, variables or secrets.
type grants struct {
	Folder string `json:"folder"` // path, only for people who read the file
	// Birth has the inode number and the creation time of the directory; empty: unknown. They differ between a directory
	// and its successor at the same path, such as the clone of another repository.
	Birth  string              `json:"birth"`
	Images map[string][]string `json:"images"` // by image; entries such as "secrets: HF_TOKEN"
}

func (f *Folder) grantsFile() string { return filepath.Join(f.state, "grants", f.ID+".json") }

// readGrants reads the folder's grants. The result has no grants if the file is missing or damaged, or if the directory
// may have been replaced by a new directory at the same path. The user is then asked again.
func (f *Folder) readGrants() grants {
	g := grants{}
	text, err := os.ReadFile(f.grantsFile())
	if err == nil {
		err = json.Unmarshal(text, &g)
	}
	intact := err == nil && g.Images != nil
	if !intact || g.Birth == "" || g.Birth != f.birth() {
		return grants{Images: map[string][]string{}}
	}
	return g
}

// Granted returns what an image may get from the folder, from this machine and from the secrets of the user.
func (f *Folder) Granted(image string) []string { return f.readGrants().Images[image] }

// Grant remembers that an image may get these things too.
func (f *Folder) Grant(image string, things []string) error {
	g := f.readGrants()
	all := slices.Concat(g.Images[image], things)
	slices.Sort(all)
	g.Folder, g.Birth = f.Path, f.birth()
	g.Images[image] = slices.Compact(all)
	text, _ := json.Marshal(g) // texts and lists always have a JSON form
	if err := output.WritePrivate(f.grantsFile(), append(text, '\n')); err != nil {
		return fmt.Errorf("save approval: %w", err)
	}
	return nil
}
