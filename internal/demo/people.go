package demo

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/api/native"
	"berth/internal/demo/simhost"
	"berth/model"
	"berth/state"
)

// visitor is the user name under which the visitor of the demo acts.
const visitor = "tern"

// person is a made-up member of the lab. All people have the names of birds.
type person struct {
	name, project string
	topic         string // begins the names of the person's jobs
}

var people = []person{
	{"heron", "language", "moe"}, {"plover", "language", "tune"}, {"petrel", "vision", "diffusion"}, {"curlew", "language", "llm"},
	{"skua", "speech", "asr"}, {"knot", "robotics", "grasp"}, {"eider", "vision", "unet"}, {"auk", "language", "bert"},
	{"osprey", "speech", "tts"}, {"puffin", "vision", "nerf"}, {visitor, "vision", "vit"}, {"grebe", "protein", "fold"},
	{"gull", "robotics", "walker"}, {"dunlin", "teaching", "mnist"}, {"wigeon", "protein", "dock"},
}

// The GPU types of the hosts.
const (
	h100 = "H100"
	a100 = "A100"
)

var hosts = []struct{ name, gpus string }{{"h100-a", "H100-80GB-HBM3:8"}, {"h100-b", "H100-80GB-HBM3:8"}, {"a100-a", "A100-SXM4-80GB:8"}}

const (
	jobImage      = "docker.io/pytorch/pytorch:2.9-cuda12"
	notebookImage = "quay.io/jupyter/minimal-notebook:latest"
	dollar        = 1_000_000 // in micro-USD
)

func principalOf(user string) access.Principal {
	if user == visitor {
		return access.Principal{User: user, Role: model.RoleClusterAdmin}
	}
	return access.Principal{User: user, Role: model.RoleMember}
}

// as returns the view with which the handlers of the API act for a person.
func (l *lab) as(user string) *api.View {
	return &api.View{View: l.cluster.View(), Service: l.api.Service, Caller: principalOf(user)}
}

func (l *lab) propose(ctx context.Context, user string, cmd state.Command) error {
	_, err := l.as(user).Propose(ctx, cmd)
	return err
}

func (l *lab) workspace() string { return l.cluster.View().DefaultWorkspace().ID }

// found creates prices, budgets, members and projects. Before the opening, even 24 busy GPUs stay within the
// budgets, so that no budget changes the script.
func (l *lab) found(ctx context.Context) (err error) {
	w := l.workspace()
	commands := []state.Command{
		&state.SetPrice{Resource: "gpu", GPUType: h100, Amount: 2.80 * dollar},
		&state.SetPrice{Resource: "gpu", GPUType: a100, Amount: 1.60 * dollar},
		&state.UpdateWorkspace{ID: w, Name: new("Demo lab"), Description: new("All people of this lab are made up."), Limits: model.LimitChanges{
			DailyBudget: model.Some[int64](1500 * dollar), MonthlyBudget: model.Some(l.monthlyBudget()),
			UserDailyBudget: model.Some[int64](1400 * dollar), MaxConcurrentRuns: model.Some[int64](100),
		}},
	}
	var projects []string
	for _, p := range people {
		role := map[string]model.Role{visitor: model.RoleOwner, "curlew": model.RoleAdmin}[p.name]
		commands = append(commands, &state.SetMember{Workspace: w, User: p.name, Role: cmp.Or(role, model.RoleMember), New: true})
		if !slices.Contains(projects, p.project) {
			projects, commands = append(projects, p.project), append(commands, &state.CreateProject{Workspace: w, Title: p.project})
		}
	}
	for _, cmd := range commands {
		err = errors.Join(err, l.propose(ctx, visitor, cmd))
	}
	key, keyErr := native.CreateKey(ctx, l.as(visitor), &model.CreateKeyRequest{Kind: model.KeyAdmin, Name: "client of the demo's visitor"})
	if keyErr == nil {
		l.visitorKey = key.Secret
	}
	return errors.Join(err, keyErr)
}

// monthlyBudget returns a little more than the cost of all GPUs for the month of the opening, from the lab's first day on.
func (l *lab) monthlyBudget() int64 {
	daysLeft := time.Date(l.opening.Year(), l.opening.Month()+1, 1, 0, 0, 0, 0, time.UTC).Sub(l.opening) / day
	days := int64(daysLeft) + 1 + min(int64(l.opening.Day()-1), int64(past/day))
	return (days*1400/1000 + 1) * 1000 * dollar
}

// work is an instance of a made-up person, with the program of its runs.
type work struct {
	owner, name string
	gpus        int
	gpuType     string
	program     simhost.Program // for a notebook, Length is the time after which the owner stops the notebook
	limit       time.Duration   // max duration
	sweep       *model.ArraySpec
	place       *place // nil: the scheduler decides
}

func (w *work) isNotebook() bool { return w.program.Pattern == simhost.Interactive }

func (w *work) request() *model.CreateInstanceRequest {
	gpus := int64(w.gpus)
	r := &model.CreateInstanceRequest{
		Name: w.name, Project: people[slices.IndexFunc(people, func(p person) bool { return p.name == w.owner })].project,
		Template: model.TemplateChoice{Name: "jupyter-notebook"}, JobArray: w.sweep,
		Resources: model.ResourceRequest{GPUCount: &w.gpus, GPUType: &w.gpuType,
			CPUMilli: new(8000 * gpus), MemoryMiB: new(64 << 10 * gpus), StorageMiB: new(int64(50 << 10))},
	}
	r.StoragePolicy, r.MaxDuration = "delete", new(int64(w.limit.Seconds()))
	if w.isNotebook() {
		return r
	}
	command := "python train.py --config " + w.name + ".yaml"
	if w.sweep != nil {
		command = "python train.py --lr {lr} --weight-decay {weight_decay} --epochs 12"
	} else if w.gpus > 1 {
		command = fmt.Sprintf("torchrun --nproc-per-node %d train.py --config %s.yaml", w.gpus, w.name)
	}
	r.Template, r.Command = model.TemplateChoice{Name: "run", Variables: map[string]string{"image": jobImage}}, strings.Fields(command)
	return r
}

// submit creates the instance of a work, or starts the instance again.
func (l *lab) submit(ctx context.Context, w *work) error {
	if old := l.cluster.View().InstanceByName(l.workspace(), w.name); old != nil && l.works[old.ID] != nil {
		l.works[old.ID] = w
		return l.propose(ctx, w.owner, &state.StartInstance{ID: old.ID})
	}
	request := w.request()
	if !w.isNotebook() {
		uploader := model.UploaderID(l.cluster.View().LimitOwner(l.workspace()), l.workspace(), w.owner)
		request.Upload = &model.Upload{ID: fmt.Sprintf("%s%x", uploader, sha256.Sum256([]byte(w.name))), Size: 30<<10 + l.random.Int64N(200<<10), Node: l.api.NodeID}
	}
	inst, err := native.CreateInstance(ctx, l.as(w.owner), "", request)
	if err != nil {
		return fmt.Errorf("create %s: %w", w.name, err)
	}
	l.works[inst.ID] = w
	return nil
}

// programOf returns the program of a starting run, and plans the stop of a notebook by its owner.
func (l *lab) programOf(run *model.Run) simhost.Program {
	w := l.works[cmp.Or(run.Array, run.Instance)]
	if w == nil {
		return l.withParameters(run, simhost.GuessProgram(run))
	}
	p := l.withParameters(run, w.program)
	if w.place == nil && l.now.Before(l.opening.Add(scriptStart)) {
		p.Length = min(p.Length, l.firstScriptedUse(run).Sub(l.now)-5*time.Minute)
	}
	if !w.isNotebook() {
		return p
	}
	if p.Length < w.limit {
		l.plan(l.now.Add(p.Length), func(ctx context.Context) error {
			if r := l.cluster.View().Run(run.ID); r == nil || !r.Phase.IsActive() {
				return nil
			}
			return l.propose(ctx, w.owner, &state.StopInstance{ID: run.Instance})
		})
	}
	p.Length = 0
	return p
}

// withParameters adapts the program of an array's member to the member's values.
func (l *lab) withParameters(run *model.Run, p simhost.Program) simhost.Program {
	if array := l.cluster.View().Instance(run.Array); array != nil && p.Pattern == simhost.Training {
		return p.WithParameters(array.JobArray.ValuesOf(run.Instance))
	}
	return p
}
