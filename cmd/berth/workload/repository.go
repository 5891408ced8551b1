package workload

import (
	"berth/cmd/berth/folder"
	"berth/cmd/berth/local"
)

// addRepository says in the request which repository its code comes from. berth.yaml can't choose one.
func (n *createFlags) addRepository(env local.Env) error {
	switch {
	case n.upload.dir != "" && !n.upload.isFromFile():
		if _, err := n.upload.nameOnDisk(env); err != nil {
			return err
		}
		uploaded, err := folder.Find(env, n.upload.dir)
		if err != nil {
			return err
		}
		n.request.LocalFolder.Repository = uploaded.Repository
	case n.file != nil:
		n.request.LocalFolder.Repository = n.file.folder.Repository
	}
	return nil
}
