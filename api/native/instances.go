package native

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"

	"berth/api"
	"berth/api/images"
	"berth/cluster/uploadcopy"
	"berth/model"
	"berth/model/process"
	"berth/state"
)

type createInstanceInput struct {
	WorkspaceHeader string `header:"X-Berth-Workspace" doc:"id or slug, when the body has no workspace"`
	Body            model.CreateInstanceRequest
}

type listInstancesInput struct {
	api.Scope
	api.Paging
	Status string `query:"status" enum:"PENDING,RUNNING,STOPPED,FAILED,DELETED" doc:"only instances with this status"`
	Name   string `query:"name" doc:"only the instance with this name"`
	Kind   string `query:"kind" enum:"interactive,job" doc:"only this kind"`
	Mine   bool   `query:"mine" doc:"only instances of the caller"`
	Array  string `query:"array" doc:"id or name of an array or a gang: only its members, all of them; *: also the members of all arrays that are in the queue or on nodes; absent: arrays, but no members"`
}

type instanceInput struct {
	InstanceTarget
	api.ReadOptions
}

func registerInstances(r *api.Router) {
	api.AddObject(r, "POST /instances", "create-instance", "Create an instance and start it", createInstance, api.ReturnCreated)
	api.AddRoute(r, "GET /instances", "list-instances", "List the instances of a workspace (* for all workspaces), oldest first", listInstances)
	api.AddObject(r, "GET /instances/{id}", "get-instance", "Get an instance, an array or a whole gang", api.WithTarget(getInstance))
	api.AddRoute(r, "GET /instances/{id}/access", "get-instance-access", "Get the URLs and commands that lead into an instance, with their secrets", api.WithTarget(inFirstMember(getAccess)), api.ReturnsContents)
	api.AddRoute(r, "POST /workspaces/{id}/prune", "prune-jobs", "Delete ended jobs with their disks, logs and results", api.WithTarget(pruneJobs))
	api.AddObject(r, "GET /instances/{id}/source", "get-job-source", "Get the image, the command and the code of a job or an array", api.WithTarget(getSource))
	api.AddObject(r, "POST /instances/{id}/again", "submit-job-again", "Submit a new job with the image, the code and the settings of a job, an array or a member of an array. The existing job stays as it is", submitAgain, api.ReturnCreated)
}

func createInstance(ctx context.Context, v *api.View, in *createInstanceInput) (*model.Instance, error) {
	return CreateInstance(ctx, v, in.WorkspaceHeader, &in.Body)
}

// CreateInstance creates an instance. workspaceRef is the id or slug of a workspace for a request that names none; when both are
// empty, the caller's key decides.
func CreateInstance(ctx context.Context, v *api.View, workspaceRef string, b *model.CreateInstanceRequest) (*model.Instance, error) {
	requested := &model.Instance{Name: b.Name, Kind: b.Kind, Template: model.TemplateRef{Name: b.Template.Name}}
	if answer, err := replayedInstance(ctx, v, requested); answer != nil || err != nil {
		return answer, err
	}
	if b.HasLauncher && b.Members == 0 {
		return nil, model.InvalidField("launcher", "only a gang has a launcher: set members, or leave out launcher")
	}
	w, err := v.FindWorkspace(cmp.Or(b.Workspace, workspaceRef))
	if err != nil {
		return nil, err
	}
	cmd, err := createCommand(ctx, v, w, b)
	if err != nil {
		return nil, err
	}
	if b.DryRun {
		return planInstance(v, w, cmd, b.Members)
	}
	return proposeInstance(ctx, v, cmd, b.Members, b.HasLauncher)
}

// proposeInstance creates an instance, or a gang if members isn't 0.
func proposeInstance(ctx context.Context, v *api.View, cmd *state.CreateInstance, members int, hasLauncher bool) (*model.Instance, error) {
	var proposed state.Command = cmd
	if members != 0 {
		proposed = &state.CreateGang{Job: *cmd, Members: slices.Repeat([]state.GangMember{{}}, members), HasLauncher: hasLauncher}
	}
	res, err := v.Propose(ctx, proposed)
	if err != nil {
		return nil, err
	}
	// The result of a replayed request may name an instance that has been deleted since.
	return instanceOrDeleted(v, res.Object, &model.Instance{
		ID: res.Object, Workspace: cmd.Workspace, Name: cmd.Name, Template: cmd.Template, Resources: cmd.Resources, Kind: cmd.Kind, Run: res.Run,
	}), nil
}

// createCommand renders the template, seals the secrets and pins the image's digest.
func createCommand(ctx context.Context, v *api.View, w *model.Workspace, b *model.CreateInstanceRequest) (*state.CreateInstance, error) {
	t, err := findTemplate(v, "template.name", b.Template.Name)
	if err != nil {
		return nil, err
	}
	t = t.ForKind(b.Kind)
	if len(ValidSSHKeys(v, w.ID)) > 0 {
		t = t.WithStoredKeys()
	}
	spec, public, secrets, err := b.Render(t, rand.Text)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(chooseIdleTimeout(&spec, w, t, b), addUpload(ctx, v, &spec, w, b)); err != nil {
		return nil, err
	}
	end, err := model.StoredTime("to_be_deleted_at", b.ToBeDeletedAt)
	if err != nil {
		return nil, err
	}
	if !b.DryRun { // a dry run skips the registry, which may be slow
		if spec.ImageDigest, err = images.Pin(ctx, v, w.ID, v.Caller.User, spec.Image); err != nil {
			return nil, err
		}
	}
	sealed := map[string]model.SealedSecret{}
	for name, secret := range secrets {
		if sealed[name], err = v.Service.Cluster.Seal(secret); err != nil {
			return nil, err
		}
	}
	project, err := findProjectID(v, w, b.Project)
	if err != nil {
		return nil, err
	}
	volume, err := findVolumeToAttach(v, w, b.Volume)
	if err != nil {
		return nil, err
	}
	return &state.CreateInstance{
		Workspace: w.ID, Project: project, Name: b.Name, Description: b.Description,
		Template: model.TemplateRef{Name: t.Name, Variables: public, Description: t.Description},
		Secrets:  sealed, Resources: b.Resources.WithDefaults(t.Resources), Kind: t.Kind, Spec: spec,
		Policies: t.PoliciesOfNew(b), Volume: volume, ToBeDeletedAt: end, LocalFolder: b.LocalFolder,
		JobArray: b.JobArray, Budget: b.Budget,
		Start: b.Start == nil || *b.Start, After: b.After,
	}, nil
}

// asInvalidField turns the error about a missing or ambiguous object into an error about the field that names the object. Other
// errors stay: if the leader can't be reached, the request isn't invalid, and the client may repeat it.
func asInvalidField(field string, err error) error {
	if e := model.ErrorOf(err); e.Code == model.CodeNotFound || e.Code == model.CodeConflict {
		return model.InvalidField(field, "%s", e.Message)
	}
	return err
}

// chooseIdleTimeout gives an interactive instance with GPUs the workspace's idle timeout, if neither the request nor
// the template sets one. The time of the warning before the stop has the same default rule. An idle timeout for an
// instance without GPUs is an error.
func chooseIdleTimeout(spec *model.RunSpec, w *model.Workspace, t *model.Template, b *model.CreateInstanceRequest) error {
	gpus := b.Resources.WithDefaults(t.Resources).GPUCount
	if b.IdleTimeout == nil && t.IdleTimeout == nil && gpus > 0 && t.Kind == model.KindInteractive && spec.Stoppable {
		spec.IdleTimeout = w.IdleTimeout
	}
	if spec.IdleTimeout > 0 && b.IdleWarn == nil && t.IdleWarn == nil {
		spec.IdleWarn = w.IdleWarn
	}
	return spec.CheckIdleTimeout(&b.Spec, gpus)
}

// instanceOrDeleted returns an instance after a change. When the instance is gone, the result
// is a copy of lastKnown with status DELETED.
func instanceOrDeleted(v *api.View, id string, lastKnown *model.Instance) *model.Instance {
	if inst := v.Instance(id); inst != nil {
		return presentWithPrice(v, inst)
	}
	return presentWithPrice(v, asDeleted(lastKnown))
}

// replayedInstance returns the instance of an earlier request with the same Idempotency-Key, or
// nil when there was none. When that instance has been deleted since, the response is
// lastKnown with the ids of the first response.
func replayedInstance(ctx context.Context, v *api.View, lastKnown *model.Instance) (*model.Instance, error) {
	old, err := v.ReplayedResult(ctx)
	if old == nil || err != nil {
		return nil, err
	}
	inst := v.Instance(old.Object)
	switch {
	case inst == nil:
		lastKnown.ID, lastKnown.Run = old.Object, old.Run
		inst = asDeleted(lastKnown)
	case !v.CanSee(inst.Workspace):
		return nil, model.Errorf(model.CodeNotFound, "there is no instance %q: berth instance ls shows them", old.Object)
	}
	return PresentInstance(v, inst), nil
}

// asDeleted returns a copy of an instance with status DELETED.
func asDeleted(inst *model.Instance) *model.Instance {
	n := *inst
	n.Desired, n.Status, n.Access = model.DesiredDeleted, model.StatusDeleted, nil
	n.Reason, n.Message = "deleted", "it is gone"
	n.Kind = cmp.Or(n.Kind, model.KindInteractive) // the kind of a deleted instance may be unknown, but answers must have a kind
	return &n
}

func listInstances(_ context.Context, v *api.View, in *listInstancesInput) (*api.PageResponse[model.Instance], error) {
	rows, key, err := listedInstances(v, in)
	if err != nil {
		return nil, err
	}
	rows = api.Filter(rows, func(i *model.Instance) bool {
		return (in.Status == "" || string(i.Status) == in.Status) && (in.Name == "" || i.Name == in.Name) &&
			(in.Kind == "" || string(i.Kind) == in.Kind) && (!in.Mine || i.Owner == v.Caller.User)
	})
	return api.Paginate(v, "instances"+in.Array, &in.Paging, rows, key, func(i *model.Instance) *model.Instance { return PresentInstance(v, i) })
}

func getInstance(_ context.Context, v *api.View, inst *model.Instance, _ *instanceInput) (*model.Instance, error) {
	return presentWithPrice(v, inst), nil
}

// originalOf returns the job as it was submitted. A member of an array becomes a single job with the member's values.
func originalOf(v *api.View, job *model.Instance) *model.Instance {
	original := *job
	if array := v.Instance(job.Array); array != nil {
		original = *array
		original.Name, original.Spec = job.Name, array.MemberSpec(array.JobArray.ValuesOf(job.ID))
		original.JobArray, original.Budget = nil, nil
	}
	original.Spec.Upload = cmp.Or(original.Spec.Upload, original.Code)
	return &original
}

func getSource(_ context.Context, v *api.View, job *model.Instance, _ *instanceInput) (*model.JobSource, error) {
	spec := originalOf(v, job).Spec
	if v.CheckOwner(job) != nil {
		return &model.JobSource{Image: spec.Image}, nil
	}
	return &model.JobSource{Image: spec.Image, Entrypoint: spec.Entrypoint, Command: spec.Command, Code: spec.Upload}, nil
}

type againInput struct {
	InstanceTarget
	Body model.AgainRequest
}

func submitAgain(ctx context.Context, v *api.View, in *againInput) (*model.Instance, error) {
	if answer, err := replayedInstance(ctx, v, &model.Instance{Name: in.Body.Name, Kind: model.KindJob}); answer != nil || err != nil {
		return answer, err
	}
	job, err := v.FindOwnInstance(in.ID, in.Ref())
	if err != nil {
		return nil, err
	}
	job = originalOf(v, job)
	if err := checkRepeatable(ctx, v, job); err != nil {
		return nil, err
	}
	cmd := againCommand(job, &in.Body)
	leaveBehind(v, job, cmd)
	cmd.Name = cmp.Or(in.Body.Name, nextJobName(v, job))
	if in.Body.DryRun {
		return planInstance(v, v.Workspace(job.Workspace), cmd, job.Size)
	}
	job.Owner, job.Desired = v.Caller.User, model.DesiredStopped // the image must be available to the owner of the new job
	digest, err := images.Repin(ctx, v, job)
	if err != nil {
		return nil, err
	}
	cmd.Spec.ImageDigest = cmp.Or(digest, cmd.Spec.ImageDigest)
	return proposeInstance(ctx, v, cmd, job.Size, job.HasLauncher)
}

// checkRepeatable refuses a job whose code is gone, and a colleague's job with secrets or SSH keys. The new job would get
// the colleague's secret variables, or would give the caller's stored secrets to the colleague's code.
func checkRepeatable(ctx context.Context, v *api.View, job *model.Instance) error {
	keys, _ := job.Spec.SplitSSHKeys()
	code := job.Spec.Upload
	switch {
	case job.Kind != model.KindJob:
		return model.Errorf(model.CodeConflict, "%s is no job: berth restart %[1]s starts it again", job.Name)
	case job.Owner != v.Caller.User && len(job.Secrets)+len(job.Spec.Secrets)+len(keys) > 0:
		return model.Errorf(model.CodeDenied, "%s has secrets or SSH keys of %s, so only %[2]s can submit it again", job.Name, job.Owner)
	case code == nil:
		return nil
	case code.ID == "":
		return model.Errorf(model.CodeConflict, "the code of %s was uploaded by its previous owner: berth job submit %[1]s --again runs the job with the files on its disk", job.Name)
	}
	err := uploadcopy.Check(ctx, v.Service.Cluster, code)
	if model.CodeOf(err) == model.CodeNotFound {
		return model.Errorf(model.CodeConflict, "the server doesn't have the uploaded code of %s any more: submit a new job from your folder, or run this job with the files on its disk: berth job submit %[1]s --again", job.Name)
	}
	return err
}

// againCommand returns the command for a new job like the given job, without a name. The new job has its own disk,
// waits for no other job, and has no time of deletion.
func againCommand(job *model.Instance, b *model.AgainRequest) *state.CreateInstance {
	cmd := &state.CreateInstance{
		Workspace: job.Workspace, Project: job.Project, Description: job.Description, Template: job.Template, Secrets: job.Secrets,
		Resources: job.Resources, Kind: job.Kind, Spec: job.Spec, Policies: job.Policies, JobArray: b.JobArray, Budget: job.Budget, Start: true,
	}
	cmd.Spec.FreshRoot = false
	if count := b.Resources.GPUCount; count != nil && *count != 1 {
		cmd.Resources.GPUShare = 0 // only a single GPU can be shared
	}
	model.Overlay(&cmd.Resources, &b.Resources)
	if cmd.Resources.GPUCount == 0 {
		cmd.Spec.IdleTimeout, cmd.Spec.IdleWarn = 0, 0
	}
	if b.JobArray == nil && job.JobArray != nil {
		cmd.JobArray = &job.JobArray.ArraySpec
	}
	if b.Budget.Set {
		cmd.Budget = b.Budget.Value
	}
	if len(b.Command) > 0 {
		cmd.Spec.Command, cmd.Template.Variables = b.Command, maps.Clone(job.Template.Variables)
		delete(cmd.Template.Variables, "command") // has the old command
	}
	return cmd
}

// leaveBehind removes the settings that belong only to the old job from the command for a new job.
func leaveBehind(v *api.View, old *model.Instance, cmd *state.CreateInstance) {
	if old.SSHKeyBounds.HasExpired(v.Now()) { // in the new job, a revoked key would be valid again
		_, cmd.Spec.Env = cmd.Spec.SplitSSHKeys()
	}
	if old.Group != "" { // each member of the new gang gets its own rank
		cmd.Spec.Env = slices.DeleteFunc(slices.Clone(cmd.Spec.Env), func(e process.EnvVar) bool { return slices.Contains(old.Gang.Env(), e) })
	}
	if v.RoleOf(v.Caller.StateCaller(), old.Workspace) != model.RoleClusterAdmin { // a priority is granted for one job
		cmd.Priority = min(cmd.Priority, 0)
	}
}

// nextJobName returns the first free name of NAME-2, NAME-3, …. For the job NAME-2, the result is NAME-3
// instead of NAME-2-2 if NAME exists.
func nextJobName(v *api.View, job *model.Instance) string {
	isTaken := func(name string) bool {
		return v.InstanceByName(job.Workspace, name) != nil || job.Size > 0 && v.InstanceByName(job.Workspace, name+"-0") != nil
	}
	base := strings.ReplaceAll(job.Name, "_", "-")
	if job.Size > 0 {
		base = job.JobName() + "-again"
	}
	if base != job.Name && !isTaken(base) && len(base) <= maxBaseName {
		return base
	}
	if shorter, hasNumber := strings.CutSuffix(strings.TrimRight(base, "0123456789"), "-"); hasNumber && job.Name == base && isTaken(shorter) {
		base = shorter
	}
	for n := 2; ; n++ {
		if name := fmt.Sprintf("%.*s-%d", maxBaseName, base, n); !isTaken(name) {
			return name
		}
	}
}

// maxBaseName leaves room in a name for the number of nextJobName and for the number of a member.
const maxBaseName = 50
