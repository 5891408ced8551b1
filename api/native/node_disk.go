package native

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"berth/api"
	"berth/model"
	"berth/model/oci"
	"berth/state"
)

// A node knows how much space each of its files takes, and the state knows whose they are. This file joins the two.

func registerDiskUsage(r *api.Router) {
	api.AddRoute(r, "GET /disks", "list-disks",
		"List what fills each node's disk, by user and kind. Members get only their own rows", listDisks)
}

func listDisks(ctx context.Context, v *api.View, in *api.NodePaging) (*api.PageResponse[model.DiskUsage], error) {
	nodes, err := v.SelectNodes(in.Node)
	if err != nil {
		return nil, err
	}

	var disks []*model.DiskUsage
	for _, n := range nodes {
		disks = append(disks, &model.DiskUsage{Node: n.ID, NodeName: n.Name, Rows: []model.DiskRow{}})
	}
	key := func(d *model.DiskUsage) string { return d.NodeName + " " + d.Node }
	slices.SortFunc(disks, func(a, b *model.DiskUsage) int { return strings.Compare(key(a), key(b)) })

	// Paginate first, so that only one page of nodes is asked.
	page, err := api.Paginate(v, "disks", &in.Paging, slices.Values(disks), key)
	if err != nil {
		return nil, err
	}

	measured := make([]model.DiskFiles, len(page.Body.Items))
	var requests sync.WaitGroup
	for i, disk := range page.Body.Items {
		requests.Go(func() {
			var err error
			measured[i], err = askForDiskFiles(ctx, v, disk.Node)
			if err != nil {
				disk.Problem = model.ErrorOf(err).Message
			}
		})
	}
	requests.Wait()

	owners := newFileOwners(v)
	for i, disk := range page.Body.Items {
		if disk.Problem == "" {
			fillDiskUsage(v, disk, &measured[i], owners.rowsOf(disk.Node, &measured[i]))
		}
	}
	return page, nil
}

func askForDiskFiles(ctx context.Context, v *api.View, node string) (model.DiskFiles, error) {
	agent, err := v.Service.Cluster.Node(node)
	if err != nil {
		return model.DiskFiles{}, err
	}

	ctx, cancel := context.WithTimeout(ctx, model.DiskFilesTimeout)
	defer cancel()
	return agent.DiskFiles(ctx)
}

// fillDiskUsage sets a disk's sizes, and the rows that the caller can see. rows has the bytes for each user and kind.
func fillDiskUsage(v *api.View, disk *model.DiskUsage, files *model.DiskFiles, rows map[model.DiskRow]int64) {
	disk.Size = files.Size
	disk.Used = files.Used
	disk.Free = files.Free
	disk.Reserved = files.Size - files.Used - files.Free
	disk.Problem = files.ImagesProblem

	other := files.Used
	for row, bytes := range rows {
		if bytes > 0 && canSeeDiskRow(v, row) {
			row.Bytes = bytes
			disk.Rows = append(disk.Rows, row)
			other -= bytes
		}
	}

	slices.SortFunc(disk.Rows, func(a, b model.DiskRow) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.User, b.User),
			cmp.Compare(a.Workspace, b.Workspace), cmp.Compare(a.Kind, b.Kind))
	})

	// On a filesystem that compresses or shares data, the files can add up to more than is used.
	disk.Rows = append(disk.Rows, model.DiskRow{Kind: model.DiskOther, Bytes: max(0, other)})
}

// canSeeDiskRow reports whether the files in a row are the caller's own, or are in a workspace that the caller manages.
func canSeeDiskRow(v *api.View, row model.DiskRow) bool {
	if row.Workspace == "" {
		return v.IsClusterAdmin()
	}
	isOwn := row.User == v.Caller.User && v.CanSee(row.Workspace)
	return isOwn || v.IsClusterAdmin() || v.CanManage(row.Workspace)
}

// fileOwners finds out whose a node's files are. Nodes know the owners of caches, uploads and images only as hashes.
type fileOwners struct {
	v *api.View
	// These map a hash to a row that has only its User and Workspace set.
	caches, uploads, images map[string]model.DiskRow
}

func newFileOwners(v *api.View) fileOwners {
	o := fileOwners{
		v:       v,
		caches:  map[string]model.DiskRow{},
		uploads: map[string]model.DiskRow{},
		images:  map[string]model.DiskRow{},
	}

	// Cluster admins can work in a workspace without being members, so try every user in each.
	users := slices.AppendSeq([]string{"root", v.Caller.User}, v.UserNames())
	for w := range v.Workspaces("") {
		o.images[oci.Scope{Workspace: w.ID}.String()] = model.DiskRow{Workspace: w.ID}

		limitOwner := v.LimitOwner(w.ID)
		for _, user := range users {
			row := model.DiskRow{User: user, Workspace: w.ID}
			o.caches[state.CacheOwner(w.ID, user)] = row
			o.uploads[model.UploadAccount(model.UploaderID(limitOwner, w.ID, user))] = row
			o.images[oci.Scope{Workspace: w.ID, Owner: user}.String()] = row
		}
	}
	return o
}

// rowsOf adds up a node's files by workspace, user and kind.
func (o fileOwners) rowsOf(node string, files *model.DiskFiles) map[model.DiskRow]int64 {
	rows := map[model.DiskRow]int64{{Kind: model.DiskState}: files.State}
	add := func(owner model.DiskRow, kind model.DiskKind, bytes int64) {
		owner.Kind = kind
		rows[owner] += bytes
	}

	volumes := map[string]*model.Volume{} // by file
	for volume := range o.v.NodeVolumes(node) {
		volumes[volume.FileID()] = volume
	}
	for volume := range o.v.IncomingVolumes() {
		volumes[volume.Incoming.File] = volume
	}
	for file, bytes := range files.Volumes {
		add(ownerOfVolume(volumes[file]), o.kindOfVolume(volumes[file]), bytes)
	}

	for id, bytes := range files.TemporaryDisks {
		kind := model.DiskInstances
		if run := o.v.Run(id); run != nil && run.Kind == model.KindJob {
			kind = model.DiskJobs
		}
		add(o.ownerOfRun(id), kind, bytes)
	}
	for run, bytes := range files.Logs {
		add(o.ownerOfRun(run), model.DiskLogs, bytes)
	}
	for id, bytes := range files.Caches {
		hash, _, _ := strings.Cut(id, "-")
		add(o.caches[hash], model.DiskCaches, bytes)
	}
	for account, bytes := range files.Uploads {
		add(o.uploads[account], model.DiskUploads, bytes)
	}
	for scope, bytes := range files.Images {
		add(o.images[scope], model.DiskImages, bytes)
	}
	for id, bytes := range files.Backups {
		add(o.ownerOfBackup(id), model.DiskBackups, bytes)
	}
	return rows
}

// kindOfVolume returns the kind of a volume, which is nil if the state doesn't have it.
func (o fileOwners) kindOfVolume(volume *model.Volume) model.DiskKind {
	switch {
	case volume == nil:
		return model.DiskUntracked
	case volume.BelongsToTask():
		return model.DiskSweeps
	case volume.Detached && volume.Policy != model.PolicyWithJob:
		return model.DiskDetached
	case state.IsVolumeOfJob(o.v, volume):
		return model.DiskJobs
	}
	return model.DiskInstances
}

func ownerOfVolume(volume *model.Volume) model.DiskRow {
	if volume == nil {
		return model.DiskRow{}
	}
	return model.DiskRow{User: volume.Owner, Workspace: volume.Workspace}
}

// ownerOfRun returns the owner of a run's instance, or the user who started the run if the instance is gone.
func (o fileOwners) ownerOfRun(id string) model.DiskRow {
	run := o.v.Run(id)
	if run == nil {
		return model.DiskRow{}
	}
	if inst := o.v.View.Instance(cmp.Or(run.Array, run.Instance)); inst != nil {
		return model.DiskRow{User: inst.Owner, Workspace: run.Workspace}
	}
	return model.DiskRow{User: run.User, Workspace: run.Workspace}
}

// ownerOfBackup takes a key of model.DiskFiles.Backups.
func (o fileOwners) ownerOfBackup(id string) model.DiskRow {
	backup := o.v.Backup(id)
	if backup == nil {
		return ownerOfVolume(o.v.Volume(id))
	}

	subject := backup.Subject
	switch subject.Kind {
	case model.SubjectLog:
		return o.ownerOfRun(subject.ID)
	case model.SubjectUpload:
		return o.uploads[model.UploadAccount(subject.ID)]
	}
	return ownerOfVolume(o.v.Volume(subject.ID)) // nobody's, for the blob of an image
}
