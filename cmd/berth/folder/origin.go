package folder

import (
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"

	"berth/cmd/berth/local"
	"berth/cmd/berth/output"
	"berth/internal/platform"
)

// Origin records which local directories the user has agreed to upload to an instance. It's stored on this machine, so
// that neither the instance nor a changed berth.yaml can make a later sync upload anything else.
type Origin struct {
	Dir      string   `json:"dir"`      // absolute, with symlinks resolved
	Followed []string `json:"followed"` // the directories that symlinks may be followed into
	Birth    string   `json:"birth"`    // Dir's inode number and creation time, which Save fills in
}

func originFile(env local.Env, instanceID string) (string, error) {
	state, err := stateDir(env)
	if err != nil {
		return "", err
	}
	return filepath.Join(state, "origins", hex.EncodeToString([]byte(instanceID))+".json"), nil
}

// Save stores the origin of an instance's files.
func (o *Origin) Save(env local.Env, instanceID string) error {
	file, err := originFile(env, instanceID)
	if err != nil {
		return err
	}
	o.Birth = (&Folder{Path: o.Dir}).birth()
	text, _ := json.Marshal(o) // strings always marshal
	return output.WritePrivate(file, text)
}

// LoadOrigin returns the origin of an instance's files, or nil if it's unknown or the directory has been replaced.
func LoadOrigin(env local.Env, instanceID string) *Origin {
	file, err := originFile(env, instanceID)
	if err != nil {
		return nil
	}

	text, err := os.ReadFile(file)
	if err != nil {
		return nil
	}
	o := &Origin{}
	if err := json.Unmarshal(text, o); err != nil {
		return nil
	}

	// Don't trust a directory that is gone or has become a symlink. A git pull can replace a directory with a symlink
	// to ~/.ssh.
	isReplaced := func(dir string) bool {
		resolved, err := platform.ResolveLinks(dir)
		return err != nil || resolved != dir
	}
	if isReplaced(o.Dir) || o.Birth != (&Folder{Path: o.Dir}).birth() {
		return nil
	}
	o.Followed = slices.DeleteFunc(o.Followed, isReplaced)
	return o
}
