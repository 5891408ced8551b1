package demo

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"berth/api/native"
	"berth/daemon/demo/simhost"
	"berth/model"
	"berth/state"
)

// work describes a job, notebook or service that one of the demo's fictional users submits. Submitting it creates an
// instance, and each start of that instance is a run, for which a simulated node pretends to execute program.
type work struct {
	owner, name string
	gpus        int
	gpuType     string
	program     simhost.Program  // for a notebook, Length is how long until the owner stops it
	maxDuration time.Duration    // how long a run can continue before the cluster stops it
	sweep       *model.ArraySpec // nil unless the work is a hyperparameter sweep
	place       *gpuRange        // the GPUs to run on, or nil to let the scheduler decide
}

func (w *work) isNotebook() bool { return w.program.Pattern == simhost.Interactive }

// request returns the API request that creates an instance for w.
func (w *work) request() *model.CreateInstanceRequest {
	ownerIndex := slices.IndexFunc(people, func(p person) bool { return p.name == w.owner })
	gpus := int64(w.gpus)
	r := &model.CreateInstanceRequest{
		Name:     w.name,
		Project:  people[ownerIndex].project,
		Template: model.TemplateChoice{Name: "jupyter-notebook"},
		JobArray: w.sweep,
		Resources: model.ResourceRequest{
			GPUCount:   &w.gpus,
			GPUType:    &w.gpuType,
			CPUMilli:   new(8000 * gpus),
			MemoryMiB:  new(64 << 10 * gpus), // 64 GiB per GPU
			StorageMiB: new(int64(50 << 10)), // 50 GiB
		},
	}

	r.StoragePolicy = "delete"
	r.MaxDuration = new(int64(w.maxDuration.Seconds()))
	if w.isNotebook() {
		return r
	}

	r.Template = model.TemplateChoice{Name: "job", Variables: map[string]string{"image": jobImage}}
	if w.program.Pattern == simhost.Serving {
		r.Kind = model.KindInteractive
		r.Serve = new(int64(8000)) // the port that the service listens on
		r.Models = []string{"lab/" + w.name + "-8b"}
		r.WebAccess = model.WebMembers
		r.Command = []string{"python", "serve.py"}
		return r
	}

	command := "python train.py --config " + w.name + ".yaml"
	if w.sweep != nil {
		command = "python train.py --lr {lr} --weight-decay {weight_decay} --epochs 12"
	} else if w.gpus > 1 {
		command = fmt.Sprintf("torchrun --nproc-per-node %d train.py --config %s.yaml", w.gpus, w.name)
	}
	r.Command = strings.Fields(command)
	return r
}

// submit creates an instance for w. If the simulation has already created an instance with the same name, submit
// restarts that one instead.
func (l *lab) submit(ctx context.Context, w *work) error {
	existing := l.cluster.View().InstanceByName(l.workspace(), w.name)
	if existing != nil && l.works[existing.ID] != nil {
		l.works[existing.ID] = w
		return l.propose(ctx, w.owner, &state.StartInstance{ID: existing.ID})
	}

	request := w.request()
	if !w.isNotebook() {
		// Make it look as if the code was uploaded from a Git checkout.
		uploader := model.UploaderID(l.cluster.View().LimitOwner(l.workspace()), l.workspace(), w.owner)
		request.Provenance = &model.Provenance{
			Commit:  fmt.Sprintf("%.20x", sha256.Sum256([]byte(w.owner))),
			Branch:  "main",
			IsDirty: len(w.name)%2 == 0, // an arbitrary way to pick about half of the jobs
		}

		request.Upload = &model.Upload{
			ID:   fmt.Sprintf("%s%x", uploader, sha256.Sum256([]byte(w.name))),
			Size: 30<<10 + l.random.Int64N(200<<10), // 30 to 230 KiB
			Node: l.api.NodeID,
		}
	}

	inst, err := native.CreateInstance(ctx, l.as(w.owner), "", request)
	if err != nil {
		return fmt.Errorf("create %s: %w", w.name, err)
	}

	l.works[inst.ID] = w
	return nil
}

// programOf returns the program to simulate for a run that is starting. If the run is a notebook, programOf also
// schedules the owner's request to stop it.
func (l *lab) programOf(run *model.Run) simhost.Program {
	w := l.works[cmp.Or(run.JobID(), run.Instance)]
	if w == nil { // the real person who is trying the demo submitted this run
		return l.withParameters(run, simhost.GuessProgram(run))
	}
	program := l.withParameters(run, w.program)

	// Randomly generated work must finish before the demo's fixed script (script.go) needs the same GPUs.
	if w.place == nil && l.now.Before(l.opening.Add(scriptStart)) {
		const margin = 5 * time.Minute
		timeLeft := l.firstScriptedUse(run).Sub(l.now) - margin
		program.Length = min(program.Length, timeLeft)
	}
	if !w.isNotebook() {
		return program
	}

	// A notebook never exits on its own. Either its owner stops it, or it reaches its max duration.
	if program.Length < w.maxDuration {
		l.plan(l.now.Add(program.Length), func(ctx context.Context) error {
			if r := l.cluster.View().Run(run.ID); r == nil || !r.Phase.IsActive() {
				return nil
			}
			return l.propose(ctx, w.owner, &state.StopInstance{ID: run.Instance})
		})
	}
	program.Length = 0 // run until stopped
	return program
}

// withParameters adjusts p to the run's hyperparameters if the run is a training job in a sweep.
func (l *lab) withParameters(run *model.Run, p simhost.Program) simhost.Program {
	array := l.cluster.View().Instance(run.Array)
	if array == nil || p.Pattern != simhost.Training {
		return p
	}
	return p.WithParameters(array.JobArray.ValuesOf(run.Instance))
}
