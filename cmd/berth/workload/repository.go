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
	var code, project *folder.Folder
	if n.file != nil {
		code = n.file.folder
		project = folder.FindProject(env, n.file.folder.Path)
	}
	if project == nil {
		project = folder.FindProject(env, ".")
	}

	// A directory given on the command line is where the code comes from, whatever berth.yaml says.
	if n.upload.dir != "" && !n.upload.isFromFile() {
		if _, err := n.upload.nameOnDisk(env); err != nil {
			return err
		}
		code, _ = folder.Find(env, n.upload.dir) // this fails without a home directory, but the upload still works
		project = cmp.Or(project, folder.FindProject(env, n.upload.dir))
	}

	f := &n.request.LocalFolder
	if code != nil {
		f.Repository = code.Repository
	}
	if project != nil {
		f.Scope = project.Scope
		f.Path = project.Name
	}
	return nil
}

// isFromSameFile reports whether a job was started with this berth.yaml, in any clone.
func (n *createFlags) isFromSameFile(job *model.Instance) bool {
	f := job.LocalFolder
	if f.ID == n.file.folder.ID {
		return true
	}
	return f.ID != "" && f.Repository == n.file.folder.Repository
}
