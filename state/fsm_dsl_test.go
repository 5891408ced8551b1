package state

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/internal/message"
	"berth/model"
	"berth/model/process"
)

// line is a command of a transcript: a verb, objects, and key=value pairs. A key without a
// value is a flag. A repeated key makes a list. Values with blanks are in quotes.
type line struct {
	t     testing.TB
	text  string
	words []string
	args  map[string][]string
}

func parseLine(t testing.TB, text string) *line {
	l := &line{t: t, text: text, args: map[string][]string{}}
	for _, w := range splitWords(text) {
		if k, v, ok := strings.Cut(w, "="); ok {
			l.args[k] = append(l.args[k], v)
		} else {
			l.words = append(l.words, w)
		}
	}
	return l
}

func splitWords(text string) []string {
	quoted := false
	words := strings.FieldsFunc(text, func(r rune) bool {
		if r == '"' {
			quoted = !quoted
		}
		return r == ' ' && !quoted
	})
	for i := range words {
		words[i] = strings.ReplaceAll(words[i], `"`, "")
	}
	return words
}

// word returns the n-th word after the verb.
func (l *line) word(n int) string {
	if n+1 >= len(l.words) {
		return ""
	}
	return l.words[n+1]
}

func (l *line) has(flag string) bool {
	for i, w := range l.words {
		if i > 0 && w == flag {
			return true
		}
	}
	return false
}

// get returns the value of a key.
func (l *line) get(key, otherwise string) string {
	if v := l.all(key); len(v) > 0 {
		return v[0]
	}
	return otherwise
}

func (l *line) all(key string) []string {
	v := l.args[key]
	delete(l.args, key)
	return v
}

func (l *line) number(key string, otherwise int64) int64 {
	return number(l.t, l.get(key, strconv.FormatInt(otherwise, 10)))
}

func number(t testing.TB, text string) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func ptr[T any](v T) *T { return &v }

// command executes a line. The verbs are in the switches below, and each command
// has the name of its struct as a verb. by= is the caller: root (a
// cluster admin, the default), system, node:ID, or a user.
func (w *world) command(l *line) (out string) {
	defer func() {
		if len(l.args) > 0 {
			w.t.Fatalf("%s: what is %v?", l.text, l.args)
		}
	}()
	if out, ok := w.show(l); ok {
		return out
	}
	if out, ok := w.showMoney(l); ok {
		if out == "" {
			out = "nothing\n"
		}
		return out
	}
	by := l.caller()
	switch l.words[0] {
	case "clock": // moves the leader's clock, also backwards
		d, err := time.ParseDuration(l.word(0))
		if err != nil {
			w.t.Fatal(err)
		}
		w.clock = w.clock.Add(d)
		return w.clock.Format(time.RFC3339) + "\n"
	case "repairs":
		return showRepairs(w.store.View())
	case "restore": // from a snapshot of the present state
		w.store = restored(w.t, w.store)
		return fmt.Sprintf("at index %d\n", w.store.View().Index())
	case "save": // takes the snapshot for restore-saved
		w.saved = snapshotOf(w.t, w.store)
		return fmt.Sprintf("index %d\n", w.store.View().Index())
	case "new-cluster":
		w.store, w.index = New(), 0
		return "ok\n"
	case "restore-saved":
		return w.restoreSaved(l, by)
	case "recover":
		return w.recoverStore()
	case "again": // applies the last index again, as after a restart
		w.index--
		return w.propose(&RaiseVersion{To: Version}, Caller{Role: model.RoleSystem})
	case "switch": // writes to the tables what no command writes
		w.poke(l)
		return "ok\n"
	}
	cmd := w.build(l)
	w.addStamps(cmd, l)
	out = w.propose(cmd, by)
	if place := w.placementOf(l); place != nil {
		w.clock = w.clock.Add(-time.Second) // the scheduler needs less
		out += w.propose(place, Caller{Role: model.RoleSystem})
	}
	return out
}

// placementOf returns the command that places the run that a line has started, as the line suggests; nil: no
// placement is due.
func (w *world) placementOf(l *line) Command {
	s, inst := l.suggestion(), w.store.View().Instance(l.word(0))
	if s == nil || inst == nil {
		return nil
	}
	if run := w.store.View().Run(inst.Run); run == nil || run.Phase != model.PhasePending || run.Reason != model.ReasonWaitingForPlacement {
		return nil
	}
	cmd := &PlaceRuns{Placements: []Placement{{Run: inst.Run, Suggestion: *s}}}
	w.addStamps(cmd, l)
	return cmd
}

func (l *line) caller() Caller {
	c := Caller{RequestID: l.get("req", ""), Principal: l.get("by", "root"), Role: model.RoleMember}
	switch c.Principal {
	case "root":
		c.Role = model.RoleClusterAdmin
	case "system":
		c.Role = model.RoleSystem
	}
	if slices.Contains([]string{"init", "place", "raise-version", "tick", "install", "renew",
		"charge", "price-runs", "expire", "unreachable", "reachable", "fold", "admit", "identify", "load"}, l.words[0]) {
		if c.Principal == "root" {
			c.Principal, c.Role = "system", model.RoleSystem
		}
	}
	if node, ok := strings.CutPrefix(c.Principal, "node:"); ok {
		c.Principal, c.Role = node, model.RoleNode
	}
	if l.words[0] == "report" && c.Principal == "root" {
		c.Principal, c.Role = l.word(0), model.RoleNode
	}
	// The id of the API key, the workspace that the key is limited to, and whether the key is
	// an admin's.
	c.Key, c.Workspace, c.Role = l.get("api-key", ""), l.get("bound", ""), model.Role(l.get("as", string(c.Role)))
	if index := l.number("if-index", 0); index != 0 {
		c.Precondition = &Precondition{Match: &IndexSet{Indexes: []uint64{uint64(index)}}}
	}
	if until := l.get("token-until", ""); until != "" { // the end of a token of the identity provider
		c.GrantsUntil = must(time.Parse(time.RFC3339, until))
	}
	if idem := l.get("idem", ""); idem != "" {
		scope, body, _ := strings.Cut(idem, "/")
		c.IdempotencyKey = &IdempotencyKey{Scope: scope, Body: body}
	}
	return c
}

func (w *world) build(l *line) Command {
	switch l.words[0] {
	case "init":
		return &InitCluster{ID: l.get("id", "c1"), Name: "berth", Workspace: "w0", Version: Version,
			Templates: []model.Template{{Name: "shell", Spec: model.Spec{Image: "shell:latest"}, Kind: model.KindInteractive}}}
	case "delivered": // the whole queue of a target
		return &RecordDelivery{Target: l.word(0), Through: QueuePlace{Index: w.store.View().Index() + 1}}
	case "notify":
		return buildAddTarget(l)
	case "raise-version":
		return &RaiseVersion{To: uint64(number(w.t, l.word(0)))}
	case "workspace", "update", "archive":
		return w.buildWorkspace(l)
	case "template":
		return &PutTemplate{Template: l.template()}
	case "install":
		return &InstallTemplates{Templates: []model.Template{l.template()}}
	case "delete-template":
		return &DeleteTemplate{Name: l.word(0)}
	case "create":
		return w.buildCreate(l)
	case "gang": // members=3 run=r: instances NAME-0 to NAME-2 with the runs r0 to r2
		run, c := l.get("run", "r"), w.buildCreate(l)
		for rank := range l.number("members", 0) {
			c.Ranks = append(c.Ranks, fmt.Sprint(run, rank))
		}
		c.HasLauncher, c.Start = l.has("launcher"), !l.has("unstarted")
		return c
	case "start":
		return &StartInstance{ID: l.word(0), Run: l.get("run", ""), ImageDigest: l.get("digest", ""), FreshVolume: l.has("fresh"), FreshRoot: l.has("fresh-root")}
	case "after": // replaces the dependencies
		return &UpdateInstance{ID: l.word(0), After: new(append([]model.Dependency{}, l.dependencies()...))}
	case "stop":
		return &StopInstance{ID: l.word(0)}
	case "restart":
		return &RestartInstance{ID: l.word(0), Run: l.get("run", "")}
	case "delete":
		return &DeleteInstance{ID: l.word(0), IsTask: l.has("task")}
	case "place":
		c := &PlaceRuns{}
		for _, word := range l.words[1:] { // such as r1@n1/GPU-0
			run, on, _ := strings.Cut(word, "@")
			c.Placements = append(c.Placements, Placement{Run: run, Suggestion: *parseOn(l.t, on)})
		}
		if s := l.suggestion(); s != nil {
			c.Placements[0].Suggestion = *s
		}
		for i, victims := range l.all("reclaim") { // for each placement, the runs on borrowed GPUs to stop first
			s := &c.Placements[i].Suggestion
			s.Kind, s.PreemptReason, s.Victims, s.Message = SuggestPreempt, model.PreemptForGuarantee, strings.Split(victims, ","), "it waits for lent GPUs"
		}
		if stop := l.all("preempt"); stop != nil { // runs to stop first
			s := &c.Placements[0].Suggestion
			s.Kind, s.PreemptReason, s.Victims, s.Message = SuggestPreempt, model.PreemptForPriority, stop, "a place is kept for it"
		}
		return c
	case "report":
		return w.buildReport(l)
	case "remove-volume":
		return &RemoveVolume{ID: l.word(0)}
	case "keep-volume":
		return &KeepVolume{ID: l.word(0), Undo: l.has("undo")}
	case "tick":
		return &Tick{}
	case "reset-clock":
		return &ResetClock{}
	case "load":
		return &LoadSnapshot{Restore: l.word(0), Number: uint64(l.number("number", 0)), Data: []byte(l.get("data", ""))}
	case "login":
		return &SetRegistry{Host: l.word(0), Username: l.get("user", "me"), Password: model.SealedSecret{Ciphertext: []byte(l.get("password", "sealed"))}}
	case "logout":
		return &RemoveRegistry{Host: l.word(0)}
	case "name-image":
		images := []NamedImage{{Reference: l.word(0), Digest: l.get("digest", "")}}
		if workspace := l.get("workspace", ""); workspace != "" {
			return &SetWorkspaceImageNames{Workspace: workspace, Owner: l.get("owner", ""), Images: images}
		}
		return &SetImageNames{Images: images}
	}
	if c := w.buildMoney(l); c != nil {
		return c
	}
	if c := l.buildNode(); c != nil {
		return c
	}
	if c := l.buildTeam(); c != nil {
		return c
	}
	if c := l.buildByName(); c != nil {
		return c
	}
	w.t.Fatalf("%s: no such command", l.text)
	return nil
}

// buildByName returns a command whose struct has the name of the verb. The keys are names of
// fields: DeleteProject ID=p1. A struct is JSON with backticks for quotes.
func (l *line) buildByName() Command {
	for kind := range commandKinds {
		cmd := newCommand(kind)
		fields := reflect.ValueOf(cmd).Elem()
		if fields.Type().Name() != l.words[0] {
			continue
		}
		for name := range l.args {
			field, text := fields.FieldByName(name), l.get(name, "")
			if !field.IsValid() {
				l.t.Fatalf("%s: %T has no field %s", l.text, cmd, name)
			}
			to := field.Addr().Interface()
			if json.Unmarshal(must(json.Marshal(text)), to) != nil && json.Unmarshal([]byte(strings.ReplaceAll(text, "`", `"`)), to) != nil &&
				json.Unmarshal(must(json.Marshal([]string{text})), to) != nil {
				l.t.Fatalf("%s: %s isn't a %s", l.text, name, field.Type())
			}
		}
		return cmd
	}
	return nil
}

func (l *line) template() model.Template {
	return model.Template{Name: l.word(0), Spec: model.Spec{Image: l.get("image", "demo:latest")}, Kind: model.RunKind(l.get("kind", "interactive"))}
}

// restartPolicy parses restart=MODE or restart=MODE:MAX.
func (l *line) restartPolicy() model.RestartPolicy {
	mode, most, _ := strings.Cut(l.get("restart", ""), ":")
	p := model.RestartPolicy{Mode: model.RestartMode(mode)}
	if most != "" {
		p.MaxRestarts = int(number(l.t, most))
	}
	return p
}

func (w *world) buildWorkspace(l *line) Command {
	switch l.words[0] {
	case "workspace":
		c := &CreateWorkspace{ID: l.word(0), Slug: l.get("slug", ""), Plan: model.Plan(l.get("plan", "pro")), AdjustSlug: l.has("adjust-slug")}
		if name := l.get("name", ""); name != "" {
			c.Name = &name
		}
		return c
	case "archive":
		return &ArchiveWorkspace{ID: l.word(0)}
	}
	c := &UpdateWorkspace{ID: l.word(0), ClearName: l.has("no-name")}
	if v := l.all("name"); v != nil {
		c.Name = &v[0]
	}
	if v := l.all("slug"); v != nil {
		c.Slug = &v[0]
	}
	if v := l.all("settings"); v != nil {
		c.Settings = []byte(strings.ReplaceAll(v[0], "'", `"`))
	}
	l.changeLimits(c)
	if v := l.all("keep-days"); v != nil {
		c.Retention = &model.Retention{Unit: "days", Value: int(number(l.t, v[0]))}
	}
	return c
}

func (w *world) buildCreate(l *line) *CreateInstance {
	id, start := l.word(0), l.args["run"] != nil
	var until time.Time
	if v := l.get("until", ""); v != "" {
		until = timeOf(l.t, v)
	}
	var secrets []model.SecretRef
	for _, name := range l.all("secret") { // NAME or NAME:VARIABLE
		name, variable, _ := strings.Cut(name, ":")
		secrets = append(secrets, model.SecretRef{Name: name, Env: variable})
	}
	var env []process.EnvVar
	for _, key := range l.all("ssh-key") {
		env = append(env, process.EnvVar{Name: "BERTH_SSH_KEY", Value: key})
	}
	var impossible *model.Error
	if code, message, ok := strings.Cut(l.get("impossible", ""), "|"); ok {
		impossible = model.Errorf(model.Code(code), "%s", message)
	}
	var array *model.ArraySpec
	if indexes := l.get("array", ""); indexes != "" {
		array = &model.ArraySpec{Indexes: indexes}
	}
	c := &CreateInstance{
		JobArray: array, Budget: l.money("budget").Value,
		ID: id, Workspace: l.get("in", "w0"), Project: l.get("project", ""), Name: l.get("name", id), Template: model.TemplateRef{Name: l.get("template", "shell")},
		Kind: model.RunKind(l.get("kind", "interactive")),
		Resources: model.Resources{
			GPUCount: int(l.number("gpus", 0)), GPUFraction: int(l.number("share", 0)), GPUType: l.get("type", ""),
			GPUMemoryMiB: l.number("gpu-memory", 0), CPUMilli: l.number("cpu", 1000), MemoryMiB: l.number("memory", 1024),
			StorageMiB: l.number("storage", 100), NodeSelector: strings.ReplaceAll(l.get("select", ""), ":", "="),
		},
		Spec: model.RunSpec{Image: "shell:latest", ImageDigest: "sha256:1", Stoppable: !l.has("unstoppable"), Env: env,
			VolumePath: l.get("home", ""), Upload: l.upload(), MaxDuration: l.number("most", 0),
			StopGrace: l.number("grace", 0), Secrets: secrets, Shares: l.neededShares(),
			Ports: l.servedPorts(), Serve: l.number("serve", 0), Models: l.all("models"),
			IdleTimeout: l.number("idle", 0), OnFault: model.FaultPolicy(l.get("on-fault", ""))},
		ToBeDeletedAt: until,
		Policies: model.Policies{FailoverAfter: int(l.number("failover", 0)), StoragePolicy: l.get("policy", ""),
			RestartPolicy: l.restartPolicy(), Priority: int(l.number("priority", 0)), Preemptible: l.has("preemptible")},
		Volume: l.get("volume", ""),
		Start:  start, Run: l.get("run", ""), Impossible: impossible, After: l.dependencies(),
	}
	l.addSetup(c)
	return c
}

// suggestion parses on=NODE/GPU,GPU:milli, why=reason|message or impossible=reason|message; nil
// without any of them. With the flag stamp the suggestion has the stamp of the node's latest
// report, for the first lease.
func (l *line) suggestion() *Suggestion {
	if v := l.get("on", ""); v != "" {
		return parseOn(l.t, v)
	}
	for key, kind := range map[string]SuggestionKind{"why": SuggestWait, "impossible": SuggestFail} {
		if v := l.get(key, ""); v != "" {
			reason, message, _ := strings.Cut(v, "|")
			return &Suggestion{Reason: reason, Message: message, Kind: kind}
		}
	}
	return nil
}

func parseOn(t testing.TB, on string) *Suggestion {
	node, gpus, _ := strings.Cut(on, "/")
	s := &Suggestion{Node: node}
	if node == "" {
		s.Kind = SuggestWait
	}
	for g := range strings.SplitSeq(gpus, ",") {
		if g == "" {
			continue
		}
		uuid, milli, ok := strings.Cut(g, ":")
		if !ok {
			milli = "1000"
		}
		s.Devices = append(s.Devices, model.DeviceAllocation{UUID: uuid, Milli: int(number(t, milli))})
	}
	return s
}

// buildReport parses the report of a node:
//
//	facts name=, gpus=UUID[:TYPE[:MiB[:UNUSABLE]]][<PARENT],… ready not-ready=reason
//	run=ID[@epoch]:phase released=GPU/run[@epoch] stuck=… orphans=container:GPU
//	health=GPU:health:reason:severity idle=ID[@epoch] used=ID[@epoch]
//	program-error=ID[@epoch]:XID boot= t=
func (w *world) buildReport(l *line) Command {
	r := model.Report{Node: l.word(0), Stamp: w.stamp(l), Shares: l.offeredShares(), GPUMemory: w.parseGPUMemory(l)}
	if l.has("facts") {
		r.Facts = &model.NodeFacts{Name: l.get("name", "host-"+r.Node), BootID: r.Stamp.BootID, CPUMilli: l.number("cpu", 16000),
			GPUNodePercent: l.number("node-percent", 0),
			MemoryMiB:      l.number("memory", 65536), StorageMiB: l.number("storage", 10000), DriverVersion: l.get("driver", ""),
			Sharing: strings.TrimPrefix(l.get("sharing", "timeslice"), "none"), OnFault: model.FaultPolicy(l.get("on-fault", "")), GangAddress: l.gangAddress()}
		l.addRDMA(&r)
	}
	if v := l.all("gpus"); v != nil {
		r.Devices = parseInventory(l.t, v[0])
		addSlices(l, r.Devices)
	}
	if l.has("ready") {
		r.Ready = &model.Readiness{Ready: true, Reason: "ready", Text: message.New("it takes work")}
	}
	if why := l.get("not-ready", ""); why != "" {
		r.Ready = &model.Readiness{Reason: why, Text: message.New("containerd doesn't answer")}
	}
	for _, v := range l.all("run") {
		r.Runs = append(r.Runs, w.parseRunReport(l, v))
	}
	r.Lifetimes = l.finalLifetimes()
	for _, key := range []string{"released", "stuck"} {
		for _, v := range l.all(key) {
			device, run, _ := strings.Cut(v, "/")
			id, epoch := w.epochOf(run)
			rel := model.DeviceRelease{Device: device, Run: id, Epoch: epoch, Stuck: key == "stuck"}
			if rel.Stuck {
				rel.Message = "its process can't be killed"
			}
			r.Released = append(r.Released, rel)
		}
	}
	for _, key := range []string{"idle", "used"} {
		for _, v := range l.all(key) { // ID[@epoch]
			id, epoch := w.epochOf(v)
			if r.Idle == nil {
				r.Idle = &[]model.RunIdle{}
			}
			*r.Idle = append(*r.Idle, model.RunIdle{Run: id, Epoch: epoch, IsIdle: key == "idle"})
		}
	}
	if v := l.all("orphans"); v != nil {
		r.Orphans = ptr([]model.Orphan{})
		started := l.number("started", 0)
		for _, v := range v {
			if v != "none" {
				*r.Orphans = append(*r.Orphans, w.parseOrphan(l, v, started))
			}
		}
	}
	for _, v := range l.all("volume") { // ID:made, ID:gone, ID:idle/MIB, ID:files, ID:no-files, or ID: and why the volume can't be deleted yet
		id, what, _ := strings.Cut(v, ":")
		if what == "no-files" || what == "files" {
			r.Volumes = append(r.Volumes, model.VolumeReport{ID: id, Outputs: &model.Outputs{HasNoFiles: what == "no-files"}})
			continue
		}
		rep := model.VolumeReport{ID: id, OnDisk: what == "made", Deleted: what == "gone"}
		if _, err := fmt.Sscanf(what, "idle/%d", &rep.IdleMiB); err == nil {
			rep.OnDisk = true
		} else if !rep.OnDisk && !rep.Deleted {
			rep.Message = what
		}
		r.Volumes = append(r.Volumes, rep)
	}
	r.Expired = l.all("expired")
	for _, v := range l.all("program-error") { // ID[@epoch]:XID
		run, xid, _ := strings.Cut(v, ":")
		id, epoch := w.epochOf(run)
		r.ProgramErrors = append(r.ProgramErrors, model.RunProgramError{Run: id, Epoch: epoch, Reason: "xid_" + xid, Message: "your program caused Xid " + xid})
	}
	for _, v := range l.all("started-over") { // ID[@epoch]:STEP
		run, step, _ := strings.Cut(v, ":")
		id, epoch := w.epochOf(run)
		r.StartOvers = append(r.StartOvers, model.RunStartOver{Run: id, Epoch: epoch, After: "step " + step})
	}
	r.Health = append(healthOf(l), w.repairReports(l)...)
	return &Report{r}
}

// stamp returns the stamp of a node's next report: a second after the previous one, unless the
// line has another boot or time (in seconds).
func (w *world) stamp(l *line) model.BootTimestamp {
	s := w.boots[l.word(0)]
	s.BoottimeMS += 1000
	if boot := l.get("boot", ""); boot != "" {
		s = model.BootTimestamp{BootID: boot, BoottimeMS: 1000}
	}
	if s.BootID == "" {
		s.BootID = "boot1"
	}
	late := l.args["t"] != nil
	s.BoottimeMS = 1000 * l.number("t", s.BoottimeMS/1000)
	if !late {
		w.boots[l.word(0)] = s
	}
	return s
}

func parseInventory(t testing.TB, text string) *gpu.Inventory {
	inv := &gpu.Inventory{Source: "simulated"}
	for i, g := range strings.Split(text, ",") {
		if g == "none" {
			break
		}
		g, parent, _ := strings.Cut(g, "<")
		p := strings.Split(g, ":")
		p = append(p, []string{"", "A100-SXM4-80GB", "81920", ""}[min(len(p), 4):]...)
		uuid, address, _ := strings.Cut(p[0], "@")
		uuid, serial, _ := strings.Cut(uuid, "#")
		inv.Devices = append(inv.Devices, gpu.Info{UUID: uuid, Serial: serial, PCIBusID: address, Index: i, Type: p[1], Vendor: "NVIDIA",
			MemoryMiB: number(t, p[2]), Unusable: p[3], Parent: parent, UnifiedMemory: p[1] == "GB10"})
	}
	return inv
}

func (w *world) parseRunReport(l *line, v string) model.RunReport {
	who, phase, _ := strings.Cut(v, ":")
	id, epoch := w.epochOf(who)
	r := model.RunReport{Run: id, Epoch: epoch, Phase: model.Phase(phase),
		Reason: l.get("reason", phase), Message: l.get("message", "it is "+phase),
		OOM: l.has("oom"), HasNoVolume: l.has("no-volume"), UnreachableRanks: l.silentRanks(), DroppedMTU: l.droppedMTU()}
	r.NeedsCUDA = int(l.number("needs-cuda", 0))
	if code := l.get("exit", ""); code != "" {
		r.ExitCode = ptr(int(number(l.t, code)))
	}
	if lived := l.get("lived", ""); lived != "" {
		r.LivedMS, r.Unused = millis(l.t, lived), unusedOf(l, id)
	}
	if port := l.number("port", 0); port != 0 {
		r.Access = []model.AccessInfo{{Type: "NODE_PORT", Protocol: "HTTP", Host: "127.0.0.1", Port: int(port)}}
	}
	return r
}

// epochOf splits run@incarnation.index. Without an epoch it returns the run's own.
func (w *world) epochOf(text string) (id string, e gpu.Epoch) {
	id, epoch, ok := strings.Cut(text, "@")
	if !ok {
		if run := w.store.View().Run(id); run != nil {
			return id, run.Epoch
		}
		return id, e
	}
	if _, err := fmt.Sscanf(epoch, "%d.%d", &e.Incarnation, &e.Index); err != nil {
		w.t.Fatal(err)
	}
	return id, e
}
