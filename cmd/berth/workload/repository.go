package workload

import (
	"cmp"

	"berth/cmd/berth/folder"
	"berth/cmd/berth/local"
	"berth/model"
)

// addRepository records in the request which repository the code comes from, and which project the instance's name is
// scoped to. berth.yaml can't override either.
func (n *createFlags) addRepository(env local.Env) error {
	var code, home *folder.Folder
	if n.file != nil {
		code, home = n.file.folder, folder.FindProject(env, n.file.folder.Path)
	}
	if home == nil {
		home = folder.FindProject(env, ".")
	}

	// A directory given on the command line is where the code comes from, whatever berth.yaml says.
	if n.upload.dir != "" && !n.upload.isFromFile() {
		_, err := n.upload.nameOnDisk(env)
		if err != nil {
			return err
		}
		code, _ = folder.Find(env, n.upload.dir) // an upload also works without a home directory
		home = cmp.Or(home, folder.FindProject(env, n.upload.dir))
	}

	f := &n.request.LocalFolder
	if code != nil {
		f.Repository = code.Repository
	}

	if home != nil {
		f.Scope = home.Scope
		f.Path = home.Name
	}
	return nil
}

// isFromSameFile reports whether a job was started with this berth.yaml, in any clone.
func (n *createFlags) isFromSameFile(job *model.Instance) bool {
	f := job.LocalFolder
	return f.ID == n.file.folder.ID || f.ID != "" && f.Repository == n.file.folder.Repository
}
