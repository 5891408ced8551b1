package agent

import (
	"log/slog"
	"strings"

	"berth/model"
)

// runLog returns the logger for events in the run's life. Every line carries all of the run's identifiers, so that a
// grep for any of them finds the whole story.
func (r *runner) runLog() *slog.Logger {
	log := r.agent.cfg.Log.With("run", r.run)
	if a := r.lastAssignment; a != nil {
		log = log.With("instance", a.Name, "user", a.User, "workspace", a.WorkspaceName)
	}
	return log.With("node", r.agent.cfg.Facts.Name)
}

func (r *runner) logStart() {
	var image string
	var gpus []string
	if a := r.lastAssignment; a != nil {
		image = a.Spec.Image
		for _, d := range a.Devices {
			gpus = append(gpus, d.UUID)
		}
	}
	r.runLog().Info("run started", "image", image, "gpus", strings.Join(gpus, ","))
}

func (r *runner) logEnd(end *model.RunReport) {
	log := r.runLog().With("phase", end.Phase, "reason", end.Reason)
	if end.ExitCode != nil {
		log = log.With("exit_code", *end.ExitCode)
	}
	log.Info("run finished", "lived", milliseconds(end.LivedMS).String(), "message", end.Message)
}

// logEndByCluster logs the end of a run that the cluster had already declared finished, for example while the node was
// offline. The node sends no final report in that case, so the one built here is only logged.
func (r *runner) logEndByCluster(in input) {
	end := model.RunReport{
		Phase:   model.PhaseLost,
		Reason:  "ended_by_cluster",
		LivedMS: in.livedMS(),
		Message: "run was already terminated by the cluster; removing its container",
	}

	if in.assignment != nil {
		end.Phase = in.assignment.Phase
	}
	if in.hasExitStatus() {
		end.ExitCode = &in.container.Exit.Code
	}
	r.logEnd(&end)
}
