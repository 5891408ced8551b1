package workload

import (
	"cmp"

	"berth/cmd/berth/folder"
	"berth/cmd/berth/local"
	"berth/model"
)

// addRepository records in the request which repository the code comes from, and which project the job's or instance's
// name belongs to. berth.yaml can't override either.
//
// A project is the nearest directory with a berth.yaml, or else the root of the git repository. Each project is a
// separate scope for names, so jobs from different projects can have the same name.
func (n *createFlags) addRepository(env local.Env) error {
	var codeDir, project *folder.Folder
	if n.file != nil {
		codeDir = n.file.folder
		project = folder.FindProject(env, n.file.folder.Path)
	}
	if project == nil {
		project = folder.FindProject(env, ".")
	}

	// If --upload names a directory, the code comes from there, regardless of berth.yaml.
	if n.upload.dir != "" && !n.upload.isFromFile() {
		if _, err := n.upload.nameOnDisk(env); err != nil { // called only to validate the directory
			return err
		}
		codeDir, _ = folder.Find(env, n.upload.dir) // this fails without a home directory, but the upload still works
		project = cmp.Or(project, folder.FindProject(env, n.upload.dir))
	}

	f := &n.request.LocalFolder
	if codeDir != nil {
		f.Repository = codeDir.Repository
	}
	if project != nil {
		f.Scope = project.Scope
		f.Path = project.Name
	}
	return nil
}

// isFromSameFile reports whether a job was started with the berth.yaml in n.file, either from the same directory or
// from another clone of the repository.
func (n *createFlags) isFromSameFile(job *model.Instance) bool {
	f := job.LocalFolder
	if f.ID == n.file.folder.ID {
		return true
	}
	usedBerthFile := f.ID != ""
	return usedBerthFile && f.Repository == n.file.folder.Repository
}
