package folder

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"berth/cmd/berth/output"
)

// approvals records what the user has approved for each container image in one directory. berth up asks for approval
// before it gives an image access to local files, variables or secrets, and saves the answers here.
type approvals struct {
	// Folder is the directory's path. It's only there for people who read the file.
	Folder string `json:"folder"`

	// Birth is the directory's inode number and creation time, or empty if they're unknown. It changes when another
	// directory takes over the path, such as a clone of a different repository.
	Birth string `json:"birth"`

	// Images maps each image to its approvals, such as "secrets: HF_TOKEN".
	Images map[string][]string `json:"images"`
}

func (f *Folder) approvalsFile() string { return filepath.Join(f.state, "grants", f.ID+".json") }

// readApprovals returns the directory's approvals. It returns none if the file is missing or corrupt, or if the
// directory may have been replaced by a new one at the same path. The user is then asked again.
func (f *Folder) readApprovals() approvals {
	none := approvals{Images: map[string][]string{}}

	text, err := os.ReadFile(f.approvalsFile())
	if err != nil {
		return none
	}
	var saved approvals
	if err := json.Unmarshal(text, &saved); err != nil || saved.Images == nil {
		return none
	}

	if saved.Birth == "" || saved.Birth != f.birth() {
		return none
	}
	return saved
}

// Approved returns the files, variables and secrets that the user has approved for an image.
func (f *Folder) Approved(image string) []string { return f.readApprovals().Images[image] }

// Approve adds to the approvals for an image.
func (f *Folder) Approve(image string, added []string) error {
	saved := f.readApprovals()
	saved.Folder = f.Path
	saved.Birth = f.birth()

	merged := slices.Concat(saved.Images[image], added)
	slices.Sort(merged)
	saved.Images[image] = slices.Compact(merged)

	text, _ := json.Marshal(saved) // strings and lists always marshal
	if err := output.WritePrivate(f.approvalsFile(), append(text, '\n')); err != nil {
		return fmt.Errorf("save approval: %w", err)
	}
	return nil
}
