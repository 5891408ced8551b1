package state

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"pgregory.net/rapid"

	"berth/gpu"
	"berth/model"
)

func unixMicro(us int64) time.Time { return time.UnixMicro(us).UTC() }

// actions returns one action for rapid to repeat: time passes, then a random command is sent.
// Commands about running runs are more frequent.
func (m *modelRun) actions() map[string]func(*rapid.T) {
	var all []func(*rapid.T)
	for often, some := range [][]func(*rapid.T){
		1: {m.cluster, m.restore, m.changePrice, m.changeClusterLimits, m.people, m.projects,
			m.secrets, m.sshKeys, m.fold, m.workspaces, m.recovery, m.join, m.issue, m.claimMoney, m.repairGPU, m.drainGPU, m.exceedFraction,
			m.setups},
		2: {m.host, m.volumes, m.changeExternal, m.changeReachability, m.again, m.tick, m.operate, m.faults},
		3: {m.dependents, m.change, m.changeLimits, m.arrays, m.guarantees, m.keepOrPrune},
		5: {m.create, m.place, m.runs, m.gangs},
		4: {m.reserve},
		9: {m.beat},
	} {
		for range often {
			all = append(all, some...)
		}
	}
	return map[string]func(*rapid.T){"next": func(t *rapid.T) {
		m.pass(t)
		one(t, all, "action")(t)
	}}
}

// pass lets time pass: usually seconds, sometimes until about midnight, or days. Sometimes the
// leader's clock gets a wrong time, and later the right time again.
func (m *modelRun) pass(t *rapid.T) {
	const second, day = 1e6, 24 * 3600e6
	switch what := upTo(t, 63, "time"); {
	case what == 63:
		m.now += within(t, 0, 2*day, "days")
	case what == 62:
		m.now += day - m.now%day + within(t, -2*second, 2*second, "about midnight")
	case what == 61 && rarely(t, "months"):
		m.now += within(t, 10*day, 40*day, "long")
	case what >= 58:
		m.now += within(t, 0, 7200*second, "hours")
	case what >= 48:
		m.now += within(t, 0, 1200*second, "minutes")
	case what == 47:
		m.skew = within(t, -3600*second, 3600*second, "skew")
	case what == 46:
		m.skew = 0
		m.term++
	case what == 45 && rarely(t, "far off"):
		m.skew = within(t, -2*day, 2*day, "days off")
	default:
		m.now += within(t, 0, 20*second, "later")
	}
}

func (m *modelRun) view() View { return m.replicas[0].View() }

func (m *modelRun) newID(t *rapid.T, kind string, taken []string) string {
	if len(taken) > 0 && rarely(t, "id taken") {
		// The state derives the id of a member from its array. The leader never chooses such an id.
		id, _, _ := strings.Cut(one(t, append(taken, ""), "id"), "_")
		return id
	}
	m.ids++
	return fmt.Sprintf("%s%06d", kind, m.ids)
}

// caller draws a caller who usually has the permission. Some have a request id or an
// idempotency key.
func (m *modelRun) caller(t *rapid.T, role model.Role) Caller {
	c := Caller{Principal: one(t, []string{"root", "alice", "bob"}, "principal"), Role: role}
	switch upTo(t, 15, "as") {
	case 0:
		c.Role = one(t, []model.Role{model.RoleNode, model.RoleSystem, model.RoleClusterAdmin, "", "emperor"}, "role")
	case 1, 2:
		c.Role = one(t, []model.Role{model.RoleOwner, model.RoleAdmin, model.RoleMember}, "role")
	}
	switch upTo(t, 15, "asked") {
	case 0:
		c.RequestID = fmt.Sprint("q", upTo(t, 9, "request"))
	case 1, 2, 3:
		c.RequestID = m.newID(t, "u", nil)
	case 4:
		c.IdempotencyKey = &IdempotencyKey{Scope: fmt.Sprint(upTo(t, 3, "scope")), Body: fmt.Sprint(upTo(t, 1, "body"))}
	case 15:
		if rarely(t, "if index") {
			c.Precondition = &Precondition{Match: &IndexSet{Indexes: []uint64{m.index}}}
		}
	case 5:
		c.IdempotencyKey = &IdempotencyKey{Scope: m.newID(t, "k", nil), Body: "b"}
	}
	return c
}

func (m *modelRun) workspaceIDs() (ids []string) {
	for w := range m.view().Workspaces("") {
		ids = append(ids, w.ID)
	}
	return ids
}

func (m *modelRun) instanceIDs() (ids []string) {
	for _, w := range m.workspaceIDs() {
		for i := range m.view().Instances(w, "") {
			ids = append(ids, i.ID)
		}
	}
	return ids
}

func (m *modelRun) runIDs() (ids []string) {
	for r := range m.view().AllRuns() {
		ids = append(ids, r.ID)
	}
	return ids
}

func oneOf(t *rapid.T, ids []string) string {
	if len(ids) == 0 || rarely(t, "none of them") {
		return "nothing"
	}
	return one(t, ids, "which")
}

func (m *modelRun) workspaces(t *rapid.T) {
	ids := m.workspaceIDs()
	name := one(t, []string{"team", "Team!", "other", ""}, "name")
	var cmd Command = &CreateWorkspace{ID: m.newID(t, "w", ids), Name: &name, Plan: one(t, []model.Plan{
		model.PlanPro, model.PlanBasic, model.PlanScale, "", "gold"}, "plan")}
	switch {
	case len(ids) > 3 && rarely(t, "archive"):
		cmd = &ArchiveWorkspace{ID: oneOf(t, ids)}
	case len(ids) > 3 && rarely(t, "delete"):
		cmd = &DeleteWorkspace{ID: oneOf(t, ids), Idle: rapid.Bool().Draw(t, "idle"), LoseVolumes: true}
	case len(ids) > 3 && rarely(t, "slug"):
		cmd = &UpdateWorkspace{ID: oneOf(t, ids), Slug: ptr(one(t, []string{"team", "crew", "Crew", ""}, "slug"))}
	case len(ids) > 3:
		cmd = &UpdateWorkspace{ID: oneOf(t, ids), Limits: model.LimitChanges{MaxConcurrentRuns: some(int64(upTo(t, 8, "max")))}}
	}
	m.do(t, cmd, m.caller(t, model.RoleClusterAdmin))
}

func (m *modelRun) cluster(t *rapid.T) {
	name := one(t, []string{"shell", "mine", "Mine"}, "template")
	cmd := one(t, []Command{
		&InitCluster{ID: "c2", Workspace: "w9"}, &RaiseVersion{To: uint64(m.ids % (Version + 1))}, &DeleteTemplate{Name: name},
		&LiftRetention{},
		&PutTemplate{Template: model.Template{Name: name, Spec: model.Spec{Image: "i"}, Kind: model.KindJob}},
		&InstallTemplates{Templates: []model.Template{{Name: name, Spec: model.Spec{Image: "j"}, Kind: model.KindJob}}},
		&SetRegistry{Host: name + ".lab", Username: "me", Password: model.SealedSecret{Ciphertext: []byte{1}}}, &RemoveRegistry{Host: name + ".lab"},
		&SetImageNames{Images: []NamedImage{{Reference: name + ":1", Digest: "sha256:" + strings.Repeat("1", 64)}}},
		&SetImageNames{Images: []NamedImage{{Reference: name + ":1"}}},
	}, "command")
	m.do(t, cmd, m.caller(t, model.RoleSystem))
}

func (m *modelRun) create(t *rapid.T) {
	c := &CreateInstance{
		ID: m.newID(t, "i", m.instanceIDs()), Workspace: oneOf(t, m.workspaceIDs()),
		Name: fmt.Sprint("name-", upTo(t, 30, "name")), Spec: model.RunSpec{Image: "i", Stoppable: !rarely(t, "unstoppable")},
		Kind: one(t, []model.RunKind{model.KindInteractive, model.KindJob}, "kind"),
		Resources: model.Resources{NodeSelector: drawSelector(t), GPUCount: one(t, []int{0, 1, 1, 1, 2, 3}, "gpus"),
			CPUMilli: 1000, MemoryMiB: 1000, StorageMiB: 1000},
		Start: !rarely(t, "created only"), Run: m.newID(t, "r", m.runIDs()),
		Policies: model.Policies{StoragePolicy: one(t, []string{"", "delete", "retain", "retain:1"}, "policy"),
			RestartPolicy: model.RestartPolicy{MaxRestarts: upTo(t, 2, "max restarts"),
				Mode: one(t, []model.RestartMode{"", model.RestartNever, model.RestartAlways, model.RestartOnFailure}, "restart")},
			FailoverAfter: one(t, []int{0, 0, 0, 0, 30, 300, 86400}, "failover"),
			Priority:      one(t, []int{0, 0, 0, -5, 5, 101}, "priority"), Preemptible: rapid.Bool().Draw(t, "preemptible")},
	}
	if c.Preemptible { // half of the instances leave their cores to the placement
		c.Resources.CPUMilli = 0
	}
	c.Spec.OnFault = one(t, []model.FaultPolicy{"", "", model.FaultObserve, model.FaultEvict}, "on fault")
	c.Spec.MaxDuration = one(t, []int64{0, 0, 0, 0, 45, 5400}, "max duration")
	c.Spec.StopGrace = one(t, []int64{0, 0, 30, 600}, "stop grace")
	if ids := m.projectIDs(c.Workspace); len(ids) > 0 && rapid.Bool().Draw(t, "in a project") {
		c.Project = oneOf(t, ids)
	}
	if rarely(t, "lifetime") {
		c.ToBeDeletedAt = unixMicro(m.now + m.skew + within(t, -1e6, 48*3600e6, "until"))
	}
	if rapid.Bool().Draw(t, "volume") {
		c.Spec.VolumePath, c.Spec.Upload = "/home", sampleUpload
		c.Resources.StorageMiB = one(t, []int64{500, 1000, 2000}, "storage")
		if ids := m.volumeIDs(); len(ids) > 0 && rapid.Bool().Draw(t, "reattach") {
			c.Volume = oneOf(t, ids)
		}
	}
	if rapid.Bool().Draw(t, "slices") {
		c.Resources.GPUType = "a100|a100-mig"
	}
	if c.Resources.GPUCount == 1 {
		c.Resources.GPUFraction = one(t, []int{0, 0, 200, 500, 700}, "share")
	}
	m.do(t, c, m.caller(t, model.RoleClusterAdmin))
	m.placeStarted(t, c.ID)
}

// placeStarted places the run of an instance that was just started, as the scheduler's loop does, or does nothing.
func (m *modelRun) placeStarted(t *rapid.T, instance string) {
	inst := m.view().Instance(instance)
	if inst == nil {
		return
	}
	run := m.view().Run(inst.Run)
	if run == nil || run.Phase != model.PhasePending {
		return
	}
	if s := m.suggest(t, &inst.Resources); s != nil {
		m.do(t, &PlaceRuns{Placements: []Placement{placement(m.view(), run.ID, *s)}}, Caller{Role: model.RoleSystem})
	}
}

// change starts, stops, restarts or deletes an instance.
func (m *modelRun) change(t *rapid.T) {
	ids := m.instanceIDs()
	if len(ids) == 0 {
		m.create(t)
		return
	}
	id := oneOf(t, ids)
	if inst := m.view().Instance(id); inst != nil && inst.Group != "" && rapid.Bool().Draw(t, "whole gang") {
		id = inst.Group
	}
	var cmd Command
	switch upTo(t, 15, "what") {
	case 6:
		cmd = &KeepInstance{ID: id, Until: unixMicro(m.now + m.skew + within(t, -1e6, 48*3600e6, "kept until"))}
	case 7:
		x := &UpdateInstance{ID: id, ToBeDeletedAt: model.Optional[time.Time]{Set: true}}
		if rapid.Bool().Draw(t, "until a time") {
			x.ToBeDeletedAt.Value = ptr(unixMicro(m.now + m.skew + within(t, -1e6, 48*3600e6, "until")))
		}
		cmd = x
	case 8, 9:
		cmd = m.drawUpdate(t, id)
	case 10:
		cmd = &TransferInstance{ID: id, To: one(t, receivers, "receiver"), NewID: m.newID(t, "i", m.instanceIDs())}
	case 0, 1:
		cmd = &StopInstance{ID: id}
	case 2:
		cmd = &DeleteInstance{ID: id}
	case 3:
		cmd = &RestartInstance{ID: id, Run: m.newID(t, "r", m.runIDs())}
	default:
		cmd = &StartInstance{ID: id, Run: m.newID(t, "r", m.runIDs()), FreshVolume: rarely(t, "fresh")}
	}
	m.do(t, cmd, m.caller(t, model.RoleClusterAdmin))
	m.placeStarted(t, id)
}

func (m *modelRun) volumeIDs() (ids []string) {
	for _, node := range m.nodes {
		for v := range m.view().NodeVolumes(node) {
			ids = append(ids, v.ID)
		}
	}
	return ids
}

// volumes removes a volume, changes its policy, or reports volumes of a node.
func (m *modelRun) volumes(t *rapid.T) {
	what := upTo(t, 6, "what")
	if len(m.volumeIDs()) == 0 {
		what = 6
	}
	switch what {
	case 0:
		m.do(t, &RemoveVolume{ID: oneOf(t, m.volumeIDs())}, m.caller(t, model.RoleClusterAdmin))
	case 1:
		cmd := one(t, []KeepVolume{{}, {Undo: true}, {Until: unixMicro(m.now + 3600e6)}, {Until: unixMicro(m.now + 60*24*3600e6)}}, "keep")
		cmd.ID = oneOf(t, m.volumeIDs())
		m.do(t, &cmd, m.caller(t, model.RoleClusterAdmin))
		if rarely(t, "hand-over") {
			m.do(t, &TransferVolumeOwnership{ID: oneOf(t, m.volumeIDs()), To: one(t, receivers, "receiver")}, m.caller(t, model.RoleClusterAdmin))
		}
	default:
		node := one(t, m.nodes, "node")
		m.report(t, node, func(r *model.Report) {
			for range upTo(t, 3, "volumes") {
				r.Volumes = append(r.Volumes, m.volumeReport(t, node))
			}
		})
	}
}

// volumeReport draws a report about a volume that is usually true.
func (m *modelRun) volumeReport(t *rapid.T, node string) model.VolumeReport {
	id := oneOf(t, m.volumeIDs())
	if ordered := m.view().NodeInstructions(node).PurgeVolumes; len(ordered) > 0 && rapid.Bool().Draw(t, "purge") {
		return model.VolumeReport{ID: ordered[0], Deleted: true}
	}
	switch upTo(t, 7, "word") {
	case 0:
		return model.VolumeReport{ID: id, Deleted: true, Message: "it isn't there"}
	case 1:
		return model.VolumeReport{ID: id, Message: "it is mounted"}
	case 2, 3:
		return model.VolumeReport{ID: id, OnDisk: true, IdleMiB: int64(1 + upTo(t, 3000, "idle"))}
	}
	return model.VolumeReport{ID: id, OnDisk: true}
}

func (m *modelRun) place(t *rapid.T) {
	var ids []string
	for r := range m.view().PendingRuns() {
		ids = append(ids, r.ID)
	}
	if len(ids) == 0 && !rarely(t, "none") {
		m.beat(t)
		return
	}
	if rarely(t, "any run") {
		ids = m.runIDs()
	}
	if upTo(t, 3, "slice") == 0 {
		m.useSlice(t, ids)
		return
	}
	cmd := &PlaceRuns{}
	for range int(within(t, 1, 3, "batch")) {
		id, res := oneOf(t, ids), &model.Resources{}
		if r := m.view().Run(id); r != nil {
			res = &r.Resources
		}
		s := m.suggest(t, res)
		if s == nil {
			s = &Suggestion{Kind: SuggestWait}
		}
		if s.Node != "" && rapid.Bool().Draw(t, "preempt") {
			s.Kind, s.PreemptReason, s.Message = SuggestPreempt, model.PreemptForPriority, "a place is kept for it"
			for r := range m.view().NodeRuns(s.Node) {
				if r.Preemptible || rarely(t, "not preemptible") {
					s.Victims = append(s.Victims, r.ID)
				}
			}
		}
		cmd.Placements = append(cmd.Placements, placement(m.view(), id, *s))
	}
	m.do(t, cmd, m.caller(t, model.RoleSystem))
}

// suggest draws devices for a run. They may be held, and some suggestions are invalid.
func (m *modelRun) suggest(t *rapid.T, r *model.Resources) *Suggestion {
	switch upTo(t, 15, "suggestion") {
	case 0:
		return nil
	case 1:
		return &Suggestion{Kind: SuggestWait, Reason: "waiting_for_gpu", Message: "later"}
	case 2:
		return &Suggestion{Reason: "gpu_kind_absent", Message: "never", Kind: SuggestFail}
	}
	s := &Suggestion{Node: one(t, m.nodes, "node"), RecordsPriced: !rarely(t, "older leader")}
	there, count, milli := m.inventory(s.Node).Devices, r.GPUCount, r.MilliPerGPU()
	if rarely(t, "nonsense") {
		s.Node = one(t, append([]string{"n3"}, m.nodes...), "node")
		count, milli = upTo(t, 4, "count"), int(within(t, -500, 1500, "milli"))
	}
	if b := m.boots[s.Node]; b != nil && !rarely(t, "no beat yet") {
		s.Stamp = ptr(m.stamp(s.Node))
	}
	first := upTo(t, len(there)-1, "device")
	for n := range count {
		s.Devices = append(s.Devices, model.DeviceAllocation{UUID: there[(first+n)%len(there)].UUID, Milli: milli})
	}
	return s
}

// runs reports phases of runs and releases of their devices.
func (m *modelRun) runs(t *rapid.T) {
	node := one(t, m.nodes, "node")
	var known []*model.Run
	for r := range m.view().NodeRuns(node) {
		known = append(known, r)
	}
	m.report(t, node, func(report *model.Report) {
		for range upTo(t, 5, "run reports") {
			report.Runs = append(report.Runs, m.runReport(t, oneOf(t, idsOf(known))))
		}
		for range upTo(t, 2, "releases") {
			id := oneOf(t, idsOf(known))
			report.Released = append(report.Released, model.DeviceRelease{Run: id, Epoch: m.epoch(t, id), Device: m.deviceOf(t, id),
				Stuck: rarely(t, "stuck")})
		}
		for _, of := range m.nodes {
			for _, run := range m.view().NodeInstructions(of).DeleteLogs {
				if of == node || rarely(t, "another's") {
					report.Expired = append(report.Expired, run)
				}
			}
		}
		if rarely(t, "expired early") {
			report.Expired = append(report.Expired, oneOf(t, m.runIDs()))
		}
	})
}

var reported = []model.Phase{model.PhasePulling, model.PhaseStarting, model.PhaseRunning, model.PhaseRunning,
	model.PhaseRunning, model.PhaseRunning, model.PhaseRunning, model.PhaseRunning, model.PhaseRunning,
	model.PhaseStopping, model.PhaseSucceeded, model.PhaseFailed, model.PhaseStopped, model.PhaseLost,
	model.PhaseAssigned, model.PhasePending, "dancing"}

func idsOf(runs []*model.Run) (ids []string) {
	for _, r := range runs {
		ids = append(ids, r.ID)
	}
	return ids
}

// epoch draws the epoch of a run's placement, sometimes a wrong one.
func (m *modelRun) epoch(t *rapid.T, run string) gpu.Epoch {
	var e gpu.Epoch
	if r := m.view().Run(run); r != nil {
		e = r.Epoch
	}
	if rarely(t, "other epoch") {
		e.Index++
	}
	return e
}

func (m *modelRun) deviceOf(t *rapid.T, run string) string {
	if r := m.view().Run(run); r != nil && len(r.Devices) > 0 && !rarely(t, "other device") {
		return one(t, r.Devices, "device").UUID
	}
	return one(t, hardware["n1"], "device").UUID
}

// host reports something about the host itself: readiness, devices, orphans or a reboot. Some
// reports are late.
func (m *modelRun) host(t *rapid.T) {
	node := one(t, m.nodes, "node")
	b := m.boots[node]
	switch upTo(t, 31, "boot") {
	case 0:
		*b = boot{id: m.newID(t, "boot", nil), at: m.now}
	case 1:
		now := *b
		defer func() { *b = now }()
		*b = boot{id: one(t, []string{"boot1", now.id}, "late"), at: now.at + 1e6}
	}
	if hostOf(node) == "n2" && rarely(t, "other slices") {
		m.replaceSlice(t)
	}
	inventory := m.inventory(node)
	there := inventory.Devices
	m.report(t, node, func(r *model.Report) {
		r.Ready = &model.Readiness{Ready: !rarely(t, "not ready") || !rarely(t, "indeed")}
		if !rarely(t, "no inventory yet") {
			inventory.Devices = there[:len(there)-upTo(t, 5, "missing")/5]
			r.Devices = inventory
		}
		r.Orphans = ptr(m.quarantined(t, node))
		if rarely(t, "orphan") {
			*r.Orphans = append(*r.Orphans, model.Orphan{Container: "orphan", Devices: []string{there[0].UUID}})
		}
		h := model.DeviceHealth{Device: one(t, there, "device").UUID, Health: gpu.Healthy}
		if rarely(t, "unhealthy") {
			h.Health, h.Reason = gpu.Unhealthy, "xid_79"
		}
		r.Health = []model.DeviceHealth{h}
		for run := range m.view().NodeRuns(node) {
			if rarely(t, "program error") {
				r.ProgramErrors = append(r.ProgramErrors, model.RunProgramError{Run: run.ID, Epoch: m.epoch(t, run.ID), Reason: "xid_31", Message: "a bad address"})
			}
		}
	})
}

// drawUpdate returns a change of one setting of an instance.
func (m *modelRun) drawUpdate(t *rapid.T, id string) *UpdateInstance {
	c := &UpdateInstance{ID: id}
	switch upTo(t, 7, "setting") {
	case 0:
		c.Name = ptr(oneOf(t, append(m.instanceIDs(), "renamed")))
	case 1:
		c.Resources.GPUCount = ptr(upTo(t, 2, "GPUs"))
	case 2:
		c.Resources.StorageMiB = ptr(int64(upTo(t, 4, "storage")) * 100)
	case 3:
		c.Policies.StoragePolicy = one(t, []string{"retain", "delete", "retain:1", "for ever"}, "storage policy")
	case 4:
		c.Policies.RestartPolicy.Mode = one(t, []model.RestartMode{model.RestartNever, model.RestartAlways}, "restart")
	case 5:
		c.Spec.MaxDuration = ptr(one(t, []int64{0, 90, 7200}, "max duration"))
	case 6:
		c.Policies.Preemptible = ptr(rapid.Bool().Draw(t, "preemptible"))
	default:
		c.Spec.WebAccess = model.WebMembers
	}
	return c
}

var receivers = []string{"alice", "bob", "carol", "nobody"}

// placement returns a placement for the present revision of a run, which may be missing.
func placement(v View, run string, s Suggestion) Placement {
	return Placement{Run: run, Revision: cmp.Or(v.Run(run), &model.Run{}).Revision, Suggestion: s}
}
