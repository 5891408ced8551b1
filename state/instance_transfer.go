package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"berth/model"
	"berth/model/oci"
	"berth/model/process"
	"berth/state/memdb"
)

// TransferInstance transfers a stopped instance, with its volume and its private image, to another member of the
// workspace. Only the workspace's owners and admins can use it.
//
// The new owner gets a new instance, and the old instance is deleted. So the runs, logs and costs of the old instance, and
// the logins to its web apps (such as Jupyter), aren't transferred. The new instance is stopped. It has no secrets or SSH
// keys of the old owner and no published ports, and only its owner may open its web apps and read its results. An array
// or a gang is transferred with all its tasks or ranks.
type TransferInstance struct {
	ID    string `cbor:"1,keyasint"`
	To    string `cbor:"2,keyasint"`
	NewID string `cbor:"3,keyasint"`
	// The server renders the template again, without the values of the old owner (model.Template.RenderForNewOwner).
	Variables map[string]string             `cbor:"4,keyasint,omitempty"`
	Env       []process.EnvVar              `cbor:"5,keyasint,omitempty"`
	Secrets   map[string]model.SealedSecret `cbor:"6,keyasint,omitempty"`
	// ImageDigest is the private image that a node has stored for the new owner, if he needs one (View.PlanImageTransfer).
	ImageDigest string `cbor:"7,keyasint,omitempty"`
}

func (c *TransferInstance) apply(t *entryTx) error {
	old, err := t.instances.requireWhole(c.ID)
	if err != nil {
		return err
	}
	if err := t.checkNewOwner(old, c.To); err != nil {
		return err
	}
	if err := checkNewID("instance", c.NewID, instances.Get(t, "id", c.NewID)); err != nil {
		return err
	}

	n := c.newInstance(t, old)
	if err := t.instances.checkTransferable(old); err != nil {
		return err
	}
	if err := n.Validate(); err != nil {
		return err
	}

	// A transfer can't make a job of the new owner give up its name, or share it.
	for _, name := range namesUsedBy(n, n.Name) {
		if len(instancesOf(t, n.Workspace, n.Owner, name)) > 0 {
			return model.Errorf(model.CodeExists, "%s already has an instance named %s", c.To, name).
				Advise("Rename one of them first, e.g. `berth set %s --name NAME`", old.Name)
		}
	}
	leftBehind := describeLeftBehind(old, n)

	image, err := t.transferImage(oci.Scope{Workspace: old.Workspace, Owner: old.Owner}, old.Spec.ImageDigest, c.ImageDigest, c.To)
	if err != nil {
		return err
	}
	if image != "" {
		renameImage(n, image)
	}

	t.dependencies.followOwnershipTransfer(old, c.NewID)
	c.replace(t, old, n)
	for _, rank := range storedParts(t, old) { // a finished array has no stored tasks
		c.replace(t, rank, n.NewRank(rank.Rank))
	}

	t.result.Object = n.ID
	t.result.Notice = leftBehind
	t.addEventOf("instance.transferred", n, "", fmt.Sprintf(
		"%s transferred instance %s from %s to %s. It's stopped and still has %s's software and files. To start it: berth start %s",
		t.env.Principal, n.Name, old.Owner, c.To, old.Owner, n.Name))
	return t.checkSpaceOfNewOwner(n)
}

// replace deletes an instance, and writes the instance of the new owner, which gets the volumes.
func (c *TransferInstance) replace(t *entryTx, old, n *model.Instance) {
	n.Desired = model.DesiredStopped
	n.Volume = old.Volume
	n.FromBackup = old.FromBackup
	n.Spec.Upload = old.Spec.Upload
	if old.Code != nil { // drop the uploaded archive: it may have files that the previous owner has deleted from the volume
		n.Code = &model.Upload{}
		n.Spec.Upload = nil
	}

	t.dependencies.loseResults(old)
	t.volumes.transferLeftBehind(old, n)
	withoutVolume := *old
	withoutVolume.Volume = ""
	t.instances.delete(&withoutVolume, "transferred to "+c.To+" by "+t.env.Principal)
	n.IsNamesake = t.instances.isNamesake(n)
	if v := volumes.Get(t, "id", n.Volume); v != nil {
		given := *v
		given.Instance = n.ID
		given.Owner = c.To
		given.Job = ""
		given.Scope = ""
		t.volumes.put(&given)
		t.volumes.transferBackups(v, &given)
	}
	t.instances.put(n)
}

// followOwnershipTransfer makes the instances that depend on a job (--after) depend on the new owner's new job. Nothing changes if
// the old job has succeeded. A dependent that is waiting now also keeps the old job, if the end of that job meets its
// condition.
func (t dependencyRules) followOwnershipTransfer(job *model.Instance, newID string) {
	id := job.ID
	if judgeDependency(t, model.Dependency{ID: id, Condition: model.AfterOK}).State == model.DependencyMet {
		return
	}

	for link := range dependencyLinks.Scan(t, "id", id) {
		n := *instances.Get(t, "id", link.Dependent)
		n.After = slices.Clone(n.After)
		if d := &n.After[indexOfDependency(n.After, id)]; !n.AwaitsDependencies() || judgeDependency(t, *d).State != model.DependencyMet {
			d.ID = newID
			t.instances.put(&n)
		}
	}
}

// transferLeftBehind transfers the volumes that a job has left on other nodes, and the volumes of the tasks of an array.
func (t volumeRules) transferLeftBehind(old, n *model.Instance) {
	for v := range volumes.Scan(t, "job", old.ID) {
		if v.Detached && !v.Purging {
			given := *v
			given.Instance = n.ID
			given.Job = n.ID
			given.Owner = n.Owner
			given.Scope = ""
			if v.Array != "" {
				given.Instance = n.ID + strings.TrimPrefix(v.Instance, old.ID)
				given.Array = n.ID
			}

			t.put(&given)
			t.transferBackups(v, &given)
		}
	}
}

// newInstance returns the instance of the new owner. Fields that aren't named here aren't transferred.
func (c *TransferInstance) newInstance(t *entryTx, old *model.Instance) *model.Instance {
	n := &model.Instance{
		ID:                 c.NewID,
		Workspace:          old.Workspace,
		Project:            old.Project,
		Name:               old.Name,
		Description:        old.Description,
		Owner:              c.To,
		ClusterID:          old.ClusterID,
		Template:           old.Template,
		Secrets:            c.Secrets,
		Resources:          old.Resources,
		Kind:               old.Kind,
		Spec:               old.Spec,
		Policies:           old.Policies,
		Gang:               old.Gang,
		HasDefaultFailover: old.HasDefaultFailover,
		After:              old.After,
		CreatedAt:          t.at,
		Keep:               old.Keep,
		KeptUntil:          old.KeptUntil,
	}

	if a := old.JobArray; a != nil {
		n.JobArray = a.Clone()
		n.JobArray.User = c.To
		n.JobArray.StopReason = model.ReasonStopRequested
		n.JobArray.StopMessage = ""
	}

	if old.Budget != nil { // the account of the new job begins at 0
		n.Budget = new(max(1, *old.Budget-t.books().JobAccount(old.ID).Spent))
	}

	// A priority above 0 isn't transferred, because only a cluster admin may grant it.
	n.Template.Variables = c.Variables
	n.Priority = min(old.Priority, 0)
	n.Spec.Env = c.Env
	n.Spec.Secrets = nil
	n.Spec.WebAccess = model.WebOwner
	n.ResultsAccess = model.ResultsOwner
	n.Spec.API = ""                    // the old owner's code must not act for the new owner
	if n.Spec.Cache != model.NoCache { // the old owner's code must not reach a cache of the new owner
		n.Spec.Cache = ""
	}

	n.Spec.Ports = slices.Clone(old.Spec.Ports)
	n.Spec.Command = slices.Clone(old.Spec.Command)
	n.Spec.Entrypoint = slices.Clone(old.Spec.Entrypoint)
	for i := range n.Spec.Ports {
		n.Spec.Ports[i].Publish = false
	}

	for _, name := range slices.Sorted(maps.Keys(old.Template.Variables)) {
		if key := old.Template.Variables[name]; model.IsPublicKey(key) && c.Variables[name] == "" { // the command may contain the previous owner's SSH key
			for _, words := range [][]string{n.Spec.Command, n.Spec.Entrypoint} {
				for i := range words {
					words[i] = strings.ReplaceAll(words[i], key, "")
				}
			}
		}
	}
	return n
}

// renameImage changes the name of a new instance's image, also in the template variable that has chosen the image.
func renameImage(n *model.Instance, image string) {
	variables := maps.Clone(n.Template.Variables)
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		if variables[name] == n.Spec.Image {
			variables[name] = image
		}
	}

	n.Template.Variables = variables
	n.Spec.Image = image
}

// describeLeftBehind tells the previous owner which settings the new owner doesn't get. Empty: the new owner gets all settings.
func describeLeftBehind(old, n *model.Instance) string {
	var names []string
	for _, c := range old.ChangesTo(n) {
		names = append(names, strings.TrimSpace(c.Flag+" "+c.Item))
	}
	for _, name := range slices.Sorted(maps.Keys(old.Secrets)) {
		names = append(names, "var "+name)
	}
	if len(names) == 0 {
		return ""
	}
	return "these settings weren't transferred from " + old.Owner + " to " + n.Owner + ": " + shortList(names)
}

// checkTransferable refuses the transfer of an instance that is in use.
func (t instanceRules) checkTransferable(inst *model.Instance) error {
	switch run := t.latestRun(inst); {
	case inst.JobArray != nil && !inst.JobArray.HasEnded():
		return model.Errorf(model.CodeConflict, "can't transfer array %s until it finishes", inst.Name).
			Advise("To stop it now: `berth stop %s --wait`", inst.Name)
	case run != nil && !run.Phase.IsTerminal():
		return model.Errorf(model.CodeConflict, "can't transfer instance %s while it's %s", inst.Name, run.Phase).
			Advise("Stop it first: `berth stop %s --wait`", inst.Name)
	}
	return nil
}

// TransferVolumeOwnership transfers a detached volume to another member of the workspace. Only the workspace's owners and
// admins can use it. The retention time counts from now.
type TransferVolumeOwnership struct {
	ID string `cbor:"1,keyasint"`
	To string `cbor:"2,keyasint"`
	// ImageDigest is the image that was last used with the volume, or empty if the new owner doesn't get it.
	ImageDigest string `cbor:"3,keyasint,omitempty"`
}

func (c *TransferVolumeOwnership) apply(t *entryTx) error {
	v, err := t.volumes.require(c.ID)
	if err != nil {
		return err
	}
	switch err := t.checkNewOwner(v, c.To); {
	case err != nil:
		return err
	case v.Array != "":
		return model.Errorf(model.CodeConflict, "can't transfer volume %s: it belongs to an array task and will be deleted with the array", v.ID).
			Advise("To download the results: `berth job results %s`", v.Name)
	case !v.Detached:
		return model.Errorf(model.CodeConflict, "volume %s is attached to instance %s", v.ID, v.Name).
			Advise("To transfer the instance with its files: `berth transfer %s --to %s`", v.Name, model.ShellWord(c.To))
	case v.Purging:
		return model.Errorf(model.CodeConflict, "volume %s is being deleted", v.ID)
	}

	image, err := t.transferImage(oci.Scope{Workspace: v.Workspace, Owner: v.Owner}, c.ImageDigest, c.ImageDigest, c.To)
	if err != nil {
		return err
	}

	n := *v
	n.Owner = c.To
	n.Job = ""
	n.ShowsBackup = ""
	n.Scope = ""
	if n.Policy == model.PolicyWithJob {
		n.Policy = model.DefaultStoragePolicy
	}
	fate := t.volumes.setPurgeTime(&n)
	t.volumes.transferBackups(v, &n)

	command := "berth up NAME --volume " + n.ID
	if image != "" {
		command += " --image " + image
		t.result.Notice = c.To + " also got the volume's image, as " + image
	}
	t.result.Object = n.ID
	t.addEventOf("volume.transferred", &n, "",
		fmt.Sprintf("%s transferred volume %s from %s to %s; it %s. To use it: %s",
			t.env.Principal, n.Name, v.Owner, c.To, fate, command))
	return t.checkSpaceOfNewOwner(&n)
}

// checkNewOwner checks that the caller can make a user the owner of an object. Nobody asks the new owner, who then pays
// for the object, has it in his quotas, and reaches it by its name. So a member can't do that to a colleague.
func (t *entryTx) checkNewOwner(x model.Owned, user string) error {
	o := x.Ownership()
	w := t.workspace(o.Workspace)
	if !roleOf(t, t.env.Caller, w.ID).IsManager() {
		return t.deniedError("only workspace owners and admins can transfer ownership").
			Advise("Ask one of them. To list members and their roles: `berth member ls`")
	}

	switch m := members.Get(t, "id", w.ID, user); {
	case w.IsArchived():
		return model.Errorf(model.CodeConflict, "can't transfer ownership: workspace %s is archived", w.Slug)
	case user == "" || m == nil || m.Role == "":
		return model.InvalidField("to", "%.40q isn't a member of workspace %s. To list members: berth member ls", user, w.Slug)
	case user == o.Owner:
		return model.Errorf(model.CodeConflict, "%s already belongs to %s", o.Object, user)
	case !t.env.isClusterAdmin() && user != t.env.Principal && isMemberWithoutConsent(t, w, m):
		return model.Errorf(model.CodeDenied, "can't transfer ownership: %s hasn't used workspace %s yet", user, w.Slug).
			Advise("Ask %s to create an instance or job there first, or ask a cluster admin to run the command", user)
	}
	return nil
}

// isMemberWithoutConsent reports whether neither a user nor a cluster admin has agreed to a membership or to its workspace.
// Where anybody can create a workspace, a member could otherwise become a colleague's admin by adding him to hers.
func isMemberWithoutConsent(in memdb.Reader, w *model.Workspace, m *model.Member) bool {
	if w.CreatedBy == "" || !m.IsUnsolicited {
		return false
	}

	for inst := range memdb.ScanMentioning(instances, in, []string{m.User}, "workspace", w.ID) {
		if inst.Owner == m.User {
			return false
		}
	}
	return true
}

// checkSpaceOfNewOwner refuses a transfer after which the new owner uses more than half of their space in the state.
// Nobody asks the new owner, so transfers must leave space for their own work.
func (t *entryTx) checkSpaceOfNewOwner(row any) error {
	s := spaceUseOf(row)
	if sum, limit := spaceOf(t, s, s.user); sum.Bytes > limit.bytes/2 {
		return model.Errorf(model.CodeConflict, "can't transfer to %s: they already have too many %s", s.user, limit.what).
			Advise("Ask %s to delete some", s.user)
	}
	return nil
}
