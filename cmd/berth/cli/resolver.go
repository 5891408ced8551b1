package cli

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/google/uuid"

	"berth/api/client"
	"berth/gpu"
	"berth/model"
)

// NameResolver looks up related information for a table or detail page, mostly the names behind IDs. It fetches each
// list once, on first use. It ignores errors, because the output can always fall back on showing the ID.
//
// A job is a kind of instance, and a run is one execution of an instance. Some jobs have numbered parts: an array has
// tasks, and a gang (a multi-node job) has ranks. A part's ID and name are its job's, plus a suffix.
type NameResolver struct {
	ctx context.Context
	cl  *client.Client

	// Each of these caches is nil until it's first needed.
	nodes      map[string]string       // names, keyed by node ID
	workspaces map[string]string       // slugs, keyed by workspace ID
	instances  map[string]string       // names, keyed by both instance ID and the ID of its latest run
	devices    map[string][]gpu.Device // keyed by node ID
	projects   map[string]string       // titles, keyed by project ID

	// pressure and owners are filled in along with instances, and are keyed by run ID.
	pressure map[string]string // the resource that the run is low on, if any
	owners   map[string]string // the name of the user who owns the run

	// past holds the names recorded in events, which outlive deleted objects. It's keyed by instance, run or volume ID,
	// and is nil until first needed.
	past map[string]string

	// queue is the first page of the queue. It's nil until first needed.
	queue []model.QueueEntry

	// currentWorkspace is the slug or ID of the command's workspace, and user is the caller's name. Each is empty
	// until first needed.
	currentWorkspace string
	user             string

	// ambiguous holds the instances that commands must refer to by ID (see Instance.NeedsID). It has the same keys as
	// the instances map.
	ambiguous map[string]*model.Instance

	// There can be very many jobs, so the instances map starts with only the recent ones. Older jobs are fetched one
	// by one as they're needed, and after maxSingleRequests of those, all at once.
	onlyRecentJobs bool // older jobs may be missing from the instances map
	singleRequests int  // how many older jobs have been looked up
}

// NewNameResolver returns a resolver that uses ctx for all its requests. It never refreshes what it has fetched, so
// create a new one for each table or page.
func NewNameResolver(ctx context.Context, cl *client.Client) *NameResolver {
	return &NameResolver{
		ctx:       ctx,
		cl:        cl,
		pressure:  map[string]string{},
		owners:    map[string]string{},
		ambiguous: map[string]*model.Instance{},
	}
}

// Node returns the name of a node.
func (n *NameResolver) Node(id string) string {
	return findName(n, &n.nodes, id, Nodes.All(), func(node *model.Node) { n.nodes[node.ID] = node.Name })
}

// Workspace returns the slug of a workspace.
func (n *NameResolver) Workspace(id string) string {
	return findName(n, &n.workspaces, id, Workspaces.All(), func(w *model.Workspace) { n.workspaces[w.ID] = w.Slug })
}

// Project returns the title of a project.
func (n *NameResolver) Project(id string) string {
	return findName(n, &n.projects, id, Workspaces.All(), func(w *model.Workspace) {
		projects, _ := ListAll(n.ctx, n.cl.Projects(w.ID), client.ListOptions{}) // on error, the IDs are shown
		for i := range projects {
			n.projects[projects[i].ID] = projects[i].Title
		}
	})
}

// Instance returns the name of an instance, given its ID or the ID of its latest run. If the name is unknown, it
// returns id.
func (n *NameResolver) Instance(id string) string {
	// The list of instances doesn't include tasks or ranks, so build such a name from the name of the job.
	if job, suffix := splitPartID(id); suffix != "" {
		return n.Instance(job) + suffix
	}

	if id != "" {
		if n.instances == nil {
			n.addInstances(recentJobs)
		}
		if _, known := n.instances[id]; !known && n.onlyRecentJobs {
			n.findOlderJob(id)
		}
	}
	return cmp.Or(n.instances[id], id)
}

// Object returns the name of a node, workspace, instance or project. It also finds instances, runs and volumes that
// stored events mention, even if they've been deleted. It returns any other ID unchanged.
func (n *NameResolver) Object(id string) string {
	if uuid.Validate(id) != nil {
		// The ID of a task or rank is its job's UUID plus a suffix.
		if job, suffix := splitPartID(id); suffix != "" {
			return n.Object(job) + suffix
		}
		return id
	}

	for _, find := range []func(string) string{n.Node, n.Workspace, n.Instance, n.Project} {
		if name := find(id); name != id {
			return name
		}
	}
	return cmp.Or(n.pastName(id), id)
}

// splitPartID splits the ID of a task or rank into its job's ID and the rest. For any other ID, the suffix is empty.
func splitPartID(id string) (job, suffix string) {
	uuidLength := len(uuid.Nil.String())
	job = id[:min(len(id), uuidLength)]
	if uuid.Validate(job) != nil {
		return id, ""
	}
	return job, id[len(job):]
}

// InstanceOfRun returns the name of a run's instance, followed by "(deleted)" if the instance no longer exists.
func (n *NameResolver) InstanceOfRun(r *model.Run) string {
	name := n.Instance(r.Instance)
	found := name != r.Instance // Instance returns the ID if it finds no name
	if found || name == "" {
		return name
	}
	return strings.TrimSpace(n.pastName(r.Instance) + " (deleted)")
}

// pastName returns the most recent name that the events record for an instance, run or volume, or "" if there is none.
func (n *NameResolver) pastName(id string) string {
	if n.past == nil {
		n.past = map[string]string{}
		events, _ := ListAll(n.ctx, n.cl.Events, client.ListOptions{})
		for i := range events {
			e := &events[i]
			if e.InstanceName != "" {
				n.past[e.Instance] = e.InstanceName
				n.past[e.Object] = e.InstanceName
			}
		}
	}
	return n.past[id]
}

const (
	// recentJobs is how many queued jobs, and how many finished ones, a NameResolver fetches at first.
	recentJobs = 100

	// maxSingleRequests is how many older jobs a NameResolver fetches one by one before it fetches them all.
	maxSingleRequests = 20
)

// addInstances fills the instance cache. It fetches only the newest maxJobs queued jobs and the newest maxJobs finished
// ones, or all jobs if maxJobs is 0.
func (n *NameResolver) addInstances(maxJobs int) {
	instances, _ := ListAll(n.ctx, n.cl.Instances, client.ListOptions{
		Workspace:  "*",
		Array:      "*",
		MaxWaiting: maxJobs,
		MaxEnded:   maxJobs,
	})

	n.instances = map[string]string{}
	n.onlyRecentJobs = maxJobs > 0 && len(instances) >= maxJobs
	for i := range instances {
		n.addInstance(&instances[i])
	}
}

func (n *NameResolver) addInstance(i *model.Instance) {
	n.instances[i.ID] = i.Name
	n.instances[i.Run] = i.Name
	n.pressure[i.Run] = i.ResourcePressure()
	n.owners[i.Run] = i.Owner
	if i.NeedsID {
		n.ambiguous[i.ID] = i
		if i.Run != "" {
			n.ambiguous[i.Run] = i
		}
	}
}

// findOlderJob fetches and caches a job that wasn't among the recent ones. id is the ID of the job or one of its runs.
func (n *NameResolver) findOlderJob(id string) {
	n.singleRequests++
	if n.singleRequests > maxSingleRequests {
		n.addInstances(0) // fetch all jobs
		return
	}

	n.instances[id] = "" // don't look for it again if the requests fail
	// If id is a run's, switch to its job's ID.
	if run, err := n.cl.Runs.Get(n.ctx, id); err == nil {
		id = run.Instance
	}
	if job, err := n.cl.Instances.Get(n.ctx, id); err == nil {
		n.addInstance(job)
	}
}

// ResourcePressure returns the resource, such as storage, that an instance's latest run is low on, or "" if none.
func (n *NameResolver) ResourcePressure(run string) string {
	n.Instance(run) // called only to fill the caches
	return n.pressure[run]
}

// QueueEntry returns the first queue entry for an instance or array, or nil if it isn't queued.
func (n *NameResolver) QueueEntry(instance string) *model.QueueEntry {
	if n.queue == nil {
		n.queue = []model.QueueEntry{}

		// Fetch only the first page, which includes every run that has an expected start time. Each further page would
		// make the daemon simulate the scheduler again.
		if page, err := n.cl.Queue.List(n.ctx, client.ListOptions{Limit: PageSize}); err == nil {
			n.queue = append(n.queue, page.Items...)
		}
	}

	for i := range n.queue {
		e := &n.queue[i]
		job, _ := splitPartID(e.Instance)
		matches := instance == e.Instance || instance == e.Gang || instance == job
		inLine := e.Position > 0 // a run that's held back, such as by a limit, has no position
		if matches && inLine {
			return e
		}
	}
	return nil
}

// findName looks up id in the cache *names, and returns id itself if the name is unknown. On first use, it creates the
// cache, fetches the objects and calls add for each one. add must store the object's name in the cache.
func findName[T any](n *NameResolver, names *map[string]string, id string, fetch Fetcher[T], add func(*T)) string {
	if id == "" {
		return ""
	}

	if *names == nil {
		*names = map[string]string{}
		items, _ := fetch(n.ctx, n.cl)
		for i := range items {
			add(&items[i])
		}
	}
	return cmp.Or((*names)[id], id)
}

// HolderName returns the name of the instance that holds a GPU, given the ID of its run. run is empty if the
// daemon has hidden the ID because the run is in a workspace that the caller can't see.
func (n *NameResolver) HolderName(run string) string {
	if run == "" {
		return "another workspace"
	}
	if name := n.Instance(run); name != run {
		return name
	}

	// The cache only knows each instance's latest run, so this may be an earlier one.
	name := run
	if r, err := n.cl.Runs.Get(n.ctx, run); err == nil && r.Instance != "" {
		name = n.Instance(r.Instance)
		n.owners[run] = r.User
	}

	n.instances[run] = name
	return name
}

// HolderOwner returns the owner of the instance that a run belongs to, or "" if the caller can't see the run.
func (n *NameResolver) HolderOwner(run string) string {
	if run == "" {
		return ""
	}
	n.HolderName(run) // called only to fill the caches
	return n.owners[run]
}

// DeviceIndex returns a GPU's index. For a MIG slice, it returns the GPU's index and the slice's, such as "1:0".
func (n *NameResolver) DeviceIndex(d *gpu.Device) string {
	text := strconv.Itoa(d.Index)
	for _, whole := range n.NodeDevices(d.Node) {
		if whole.UUID == d.Parent {
			return strconv.Itoa(whole.Index) + ":" + text
		}
	}
	return text
}

// NodeDevices returns the devices of one node, or nil if the request fails.
func (n *NameResolver) NodeDevices(node string) []gpu.Device {
	if n.devices == nil {
		n.devices = map[string][]gpu.Device{}
		devices, _ := AllDevices(n.ctx, n.cl, client.ListOptions{})
		for _, d := range devices {
			n.devices[d.Node] = append(n.devices[d.Node], d)
		}
	}
	return n.devices[node]
}

// Run fetches a run by ID. The result isn't cached.
func (n *NameResolver) Run(id string) (*model.Run, error) { return n.cl.Runs.Get(n.ctx, id) }

// Volume fetches a volume by ID. The result isn't cached.
func (n *NameResolver) Volume(id string) (*model.Volume, error) { return n.cl.Volumes.Get(n.ctx, id) }

// DeviceType returns the type of a device, or "" if the request fails.
func (n *NameResolver) DeviceType(uuid string) string {
	device, err := n.cl.Devices.Get(n.ctx, uuid)
	if err != nil {
		return ""
	}
	return device.Type
}

// Samples returns a device's current measurements, or nil if its node doesn't respond.
func (n *NameResolver) Samples(d *gpu.Device) map[gpu.Quantity]float64 {
	samples, _ := ListAll(n.ctx, n.cl.DeviceMetrics, client.ListOptions{Node: d.Node})
	i := slices.IndexFunc(samples, func(r gpu.Sample) bool { return r.UUID == d.UUID })
	if i < 0 {
		return nil
	}
	return samples[i].Values
}
