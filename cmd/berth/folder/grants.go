package folder

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"berth/cmd/berth/output"
)

// grants records what the user has approved for each container image in one directory. berth up asks for approval
// before it gives an image access to local files, variables or secrets, and saves the answers here.
type grants struct {
	// Folder is the directory's path. It's only there for people who read the file.
	Folder string `json:"folder"`

	// Birth is the directory's inode number and creation time, or empty if they're unknown. It changes when another
	// directory takes over the path, such as a clone of a different repository.
	Birth string `json:"birth"`

	// Images maps each image to its approvals, such as "secrets: HF_TOKEN".
	Images map[string][]string `json:"images"`
}

func (f *Folder) grantsFile() string { return filepath.Join(f.state, "grants", f.ID+".json") }

// readGrants returns the directory's grants. It returns none if the file is missing or corrupt, or if the directory may
// have been replaced by a new one at the same path. The user is then asked again.
func (f *Folder) readGrants() grants {
	none := grants{Images: map[string][]string{}}

	text, err := os.ReadFile(f.grantsFile())
	if err != nil {
		return none
	}
	var g grants
	if err := json.Unmarshal(text, &g); err != nil || g.Images == nil {
		return none
	}

	if g.Birth == "" || g.Birth != f.birth() {
		return none
	}
	return g
}

// Granted returns the files, variables and secrets that the user has approved for an image.
func (f *Folder) Granted(image string) []string { return f.readGrants().Images[image] }

// Grant adds to the approvals for an image.
func (f *Folder) Grant(image string, approvals []string) error {
	g := f.readGrants()
	g.Folder = f.Path
	g.Birth = f.birth()

	merged := slices.Concat(g.Images[image], approvals)
	slices.Sort(merged)
	g.Images[image] = slices.Compact(merged)

	text, _ := json.Marshal(g) // strings and lists always marshal
	if err := output.WritePrivate(f.grantsFile(), append(text, '\n')); err != nil {
		return fmt.Errorf("save approval: %w", err)
	}
	return nil
}
