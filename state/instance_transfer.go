package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"berth/model"
	"berth/model/oci"
	"berth/model/process"
	"berth/state/fit"
	"berth/state/memdb"
)

// TransferInstance transfers a stopped instance, with its volume and its private image, to another member of the
// workspace. Only the workspace's owners and admins can use it.
//
// The new owner gets a new instance, and the old one is deleted. Its runs, logs, costs and web app logins (such as
// Jupyter's) therefore stay behind. The new instance is stopped, has no published ports, and has none of the old
// owner's secrets or SSH keys. Only the new owner can open its web apps and read its results. An array or a gang is
// transferred with all its tasks or ranks.
type TransferInstance struct {
	ID    string `cbor:"1,keyasint"`
	To    string `cbor:"2,keyasint"`
	NewID string `cbor:"3,keyasint"`
	// Variables, Env and Secrets come from rendering the instance's template again without the old owner's values (see
	// model.Template.RenderForNewOwner).
	Variables map[string]string             `cbor:"4,keyasint,omitempty"`
	Env       []process.EnvVar              `cbor:"5,keyasint,omitempty"`
	Secrets   map[string]model.SealedSecret `cbor:"6,keyasint,omitempty"`
	// ImageDigest identifies the private image that a node has stored for the new owner, if one is needed (see
	// View.PlanImageTransfer).
	ImageDigest string `cbor:"7,keyasint,omitempty"`
	// AllowSecrets and DeleteLogins repeat the request's options, for the audit log.
	AllowSecrets bool `cbor:"8,keyasint,omitempty" since:"2,optional"`
	DeleteLogins bool `cbor:"9,keyasint,omitempty" since:"2,optional"`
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

	successor := c.newInstance(t, old)
	if err := t.instances.checkTransferable(old); err != nil {
		return err
	}
	if err := t.instances.transferShares(old, successor); err != nil {
		return err
	}
	if err := successor.Validate(); err != nil {
		return err
	}

	// Reject a name that the new owner already uses, rather than renaming their job or making its name ambiguous.
	for _, name := range namesUsedBy(successor, successor.Name) {
		if len(instancesOf(t, successor.Workspace, successor.Owner, name)) > 0 {
			return model.Errorf(model.CodeExists, "%s already has an instance named %s", c.To, name).
				Advise("Rename one of them first, e.g. `berth set %s --name NAME`", old.Name)
		}
	}
	if err := t.instances.claimServiceNames(nil, successor); err != nil {
		return err
	}
	leftBehind := describeLeftBehind(old, successor)

	oldScope := oci.Scope{Workspace: old.Workspace, Owner: old.Owner}
	image, err := t.transferImage(oldScope, old.Spec.ImageDigest, c.ImageDigest, c.To)
	if err != nil {
		return err
	}
	if image != "" {
		renameImage(successor, image)
	}

	// Replace the instance, and each rank if it's a gang. An array has finished by now, so its tasks have no rows.
	t.dependencies.followOwnershipTransfer(old, c.NewID)
	c.replace(t, old, successor)
	for _, rank := range storedParts(t, old) {
		c.replace(t, rank, successor.NewRank(rank.Rank))
	}

	t.instances.transferReservedNames(old, successor.Owner)

	t.result.Object = successor.ID
	t.result.Notice = leftBehind
	text := fmt.Sprintf("%s transferred instance %s from %s to %s. "+
		"It's stopped and still has %s's software and files. To start it: berth start %s",
		t.env.Principal, successor.Name, old.Owner, c.To, old.Owner, successor.Name)

	if mayHaveHadCallers(old) {
		advice := fmt.Sprintf(
			"Service %s is now private. To share it with the workspace: berth set %s --access web=members",
			successor.Name, model.ShellWord(model.OwnedRef(c.To, successor.Name)))
		text += ". " + advice
		if leftBehind != "" {
			t.result.Notice += ". "
		}
		t.result.Notice += advice
	}

	t.addEventOf("instance.transferred", successor, "", text)
	return t.checkSpaceOfNewOwner(successor)
}

// transferShares checks that the caller can use the shares of an instance that they're transferring. It also removes
// from successor the shares that its owner isn't allowed to use. Shares can't be changed later, so successor could
// otherwise never start.
func (t instanceRules) transferShares(old, successor *model.Instance) error {
	// The volume and the image may hold copies of a share's files.
	if err := checkShareAccess(t, t.env.Caller, old); err != nil {
		return err
	}

	// The caller may have prepared the instance's code, to have it run with the new owner's shares.
	if err := checkShareAccess(t, t.env.Caller, successor); err != nil {
		return err
	}

	shares := SharesOf(t, successor.Workspace, successor.Owner, old.Spec.Shares)
	successor.Spec.Shares = slices.DeleteFunc(slices.Clone(old.Spec.Shares), func(m model.ShareMount) bool {
		return isOnlyForOtherUsers(t, shares, m.Name)
	})
	return nil
}

// isOnlyForOtherUsers reports whether some node limits the named share to users other than the one in shares, and no
// node lets that user mount it.
func isOnlyForOtherUsers(in memdb.Reader, shares fit.Shares, name string) bool {
	limited := false
	for node := range nodes.Scan(in, "id") {
		if slices.ContainsFunc(shares.Allowed(node.Shares), func(s model.Share) bool { return s.Name == name }) {
			return false
		}
		if shares.IsForOtherUsers(node.Shares, name) {
			limited = true
		}
	}
	return limited
}

// mayHaveHadCallers reports whether inst is a service that others may rely on. Removing a user makes all of their
// services private, so any of those may have been shared.
func mayHaveHadCallers(inst *model.Instance) bool {
	ownerRemoved := strings.HasPrefix(inst.Owner, model.FormerUserPrefix)
	return inst.Spec.IsService() && (inst.IsShared() || ownerRemoved)
}

// replace deletes old and stores successor, the new owner's instance, which takes over the volumes.
func (c *TransferInstance) replace(t *entryTx, old, successor *model.Instance) {
	successor.Desired = model.DesiredStopped
	successor.Volume = old.Volume
	successor.FromBackup = old.FromBackup
	successor.Spec.Upload = old.Spec.Upload
	uploadUnpacked := old.Code != nil
	if uploadUnpacked {
		// Drop the uploaded archive. It may contain files that the old owner has since deleted from the volume.
		successor.Code = &model.Upload{}
		successor.Spec.Upload = nil
	}

	t.dependencies.loseResults(old) // jobs that depend on old can no longer read its results
	t.volumes.transferLeftBehind(old, successor)

	// Delete the old instance without its volume, so that the storage policy isn't applied to the files.
	withoutVolume := *old
	withoutVolume.Volume = ""
	t.instances.delete(&withoutVolume, "transferred to "+c.To+" by "+t.env.Principal)

	successor.IsNamesake = t.instances.isNamesake(successor)
	if v := volumes.Get(t, "id", successor.Volume); v != nil {
		given := *v
		given.Instance = successor.ID
		given.Owner = c.To
		given.Job = ""
		given.Scope = ""
		t.volumes.put(&given)
		t.volumes.transferBackups(v, &given)
	}
	t.instances.put(successor)
}

// followOwnershipTransfer makes the instances that depend on a transferred job depend on its replacement, newID. It
// skips dependencies that are already met, because the replacement has never run and so wouldn't meet them.
func (t dependencyRules) followOwnershipTransfer(job *model.Instance, newID string) {
	id := job.ID
	succeeded := judgeDependency(t, model.Dependency{ID: id, Condition: model.AfterOK}).State == model.DependencyMet
	if succeeded {
		return
	}

	for link := range dependencyLinks.Scan(t, "id", id) {
		dependent := *instances.Get(t, "id", link.Dependent)
		dependent.After = slices.Clone(dependent.After)
		d := &dependent.After[indexOfDependency(dependent.After, id)]
		if dependent.AwaitsDependencies() && judgeDependency(t, *d).State == model.DependencyMet {
			continue // the job didn't succeed, but its outcome is what this dependent is waiting for
		}

		d.ID = newID
		t.instances.put(&dependent)
	}
}

// transferLeftBehind transfers a job's detached volumes: those it left on other nodes, and those of an array's tasks.
func (t volumeRules) transferLeftBehind(old, successor *model.Instance) {
	for v := range volumes.Scan(t, "job", old.ID) {
		if !v.Detached || v.Purging {
			continue
		}

		given := *v
		given.Instance = successor.ID
		given.Job = successor.ID
		given.Owner = successor.Owner
		given.Scope = ""
		if v.Array != "" {
			// A task's ID is its array's ID plus a suffix.
			given.Instance = successor.ID + strings.TrimPrefix(v.Instance, old.ID)
			given.Array = successor.ID
		}

		t.put(&given)
		t.transferBackups(v, &given)
	}
}

// newInstance builds the new owner's instance. Fields that aren't listed here aren't transferred.
func (c *TransferInstance) newInstance(t *entryTx, old *model.Instance) *model.Instance {
	successor := &model.Instance{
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
		successor.JobArray = a.Clone()
		successor.JobArray.User = c.To
		successor.JobArray.StopReason = model.ReasonStopRequested
		successor.JobArray.StopMessage = ""
	}

	// The new job's spending starts at zero, so its budget is what was left of the old one, but at least 1 micro-USD.
	if old.Budget != nil {
		left := *old.Budget - t.books().JobAccount(old.ID).Spent
		successor.Budget = new(max(1, left))
	}

	successor.Template.Variables = c.Variables
	successor.Priority = min(old.Priority, 0) // only a cluster admin can grant more
	successor.Spec.Env = c.Env
	successor.Spec.Secrets = nil
	successor.Spec.WebAccess = model.WebOwner
	successor.ResultsAccess = model.ResultsOwner

	// The old owner's code must not act as the new owner or reach the new owner's caches.
	successor.Spec.API = ""
	if successor.Spec.Cache != model.NoCache {
		successor.Spec.Cache = "" // back to the default
	}

	successor.Spec.Ports = slices.Clone(old.Spec.Ports)
	for i := range successor.Spec.Ports {
		successor.Spec.Ports[i].Publish = false
	}

	c.removeOldSSHKeys(old, successor)
	return successor
}

// removeOldSSHKeys removes the old owner's SSH keys from successor's command line, where the template may have put
// them. A key stays if its template variable still has a value for the new owner.
func (c *TransferInstance) removeOldSSHKeys(old, successor *model.Instance) {
	successor.Spec.Command = slices.Clone(old.Spec.Command)
	successor.Spec.Entrypoint = slices.Clone(old.Spec.Entrypoint)
	for _, name := range slices.Sorted(maps.Keys(old.Template.Variables)) {
		value := old.Template.Variables[name]
		if !model.IsPublicKey(value) || c.Variables[name] != "" {
			continue
		}
		for _, args := range [][]string{successor.Spec.Command, successor.Spec.Entrypoint} {
			for i := range args {
				args[i] = strings.ReplaceAll(args[i], value, "")
			}
		}
	}
}

// renameImage changes a new instance's image name, both in its spec and in the template variable that selected it.
func renameImage(inst *model.Instance, image string) {
	variables := maps.Clone(inst.Template.Variables)
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		if variables[name] == inst.Spec.Image {
			variables[name] = image
		}
	}

	inst.Template.Variables = variables
	inst.Spec.Image = image
}

// describeLeftBehind returns a notice listing the settings that weren't transferred, or "" if all of them were.
func describeLeftBehind(old, successor *model.Instance) string {
	var names []string
	for _, c := range old.ChangesTo(successor) {
		names = append(names, strings.TrimSpace(c.Flag+" "+c.Item))
	}
	for _, name := range slices.Sorted(maps.Keys(old.Secrets)) {
		names = append(names, "var "+name)
	}

	if len(names) == 0 {
		return ""
	}
	return "these settings weren't transferred from " + old.Owner + " to " + successor.Owner + ": " + shortList(names)
}

// checkTransferable rejects the transfer of an instance that is in use.
func (t instanceRules) checkTransferable(inst *model.Instance) error {
	run := t.latestRun(inst)
	switch {
	case inst.IsSetup(): // its image would end up in the new owner's cache
		return model.Errorf(model.CodeConflict, "can't transfer %s: it's a setup job", inst.Name)
	case inst.Spec.AwaitedSetup() != "":
		return model.Errorf(model.CodeConflict, "can't transfer %s: its setup hasn't built an image", inst.Name)
	case inst.JobArray != nil && !inst.JobArray.HasEnded():
		return model.Errorf(model.CodeConflict, "can't transfer array %s until it finishes", inst.Name).
			Advise("To stop it now: `berth stop %s --wait`", inst.Name)
	case run != nil && !run.Phase.IsTerminal():
		return model.Errorf(model.CodeConflict, "can't transfer %s while it's %s", inst.KindAndName(), run.Phase).
			Advise("Stop it first: `berth stop %s --wait`", inst.Name)
	}
	return nil
}

// TransferVolumeOwnership transfers a detached volume to another member of the workspace, and restarts its retention
// period. Only the workspace's owners and admins can use it.
type TransferVolumeOwnership struct {
	ID string `cbor:"1,keyasint"`
	To string `cbor:"2,keyasint"`
	// ImageDigest is the image that was last used with the volume, or empty if the new owner doesn't get it.
	ImageDigest string `cbor:"3,keyasint,omitempty"`
	// AllowSecrets and DeleteLogins are as in TransferInstance.
	AllowSecrets bool `cbor:"4,keyasint,omitempty" since:"2,optional"`
	DeleteLogins bool `cbor:"5,keyasint,omitempty" since:"2,optional"`
}

func (c *TransferVolumeOwnership) apply(t *entryTx) error {
	v, err := t.volumes.require(c.ID)
	if err != nil {
		return err
	}
	if err := t.checkNewOwner(v, c.To); err != nil {
		return err
	}

	switch {
	case v.Array != "":
		return model.Errorf(model.CodeConflict,
			"can't transfer volume %s: it belongs to an array task and will be deleted with the array", v.ID).
			Advise("To download the results: `berth job results %s`", v.Name)
	case !v.Detached:
		return model.Errorf(model.CodeConflict, "volume %s is attached to instance %s", v.ID, v.Name).
			Advise("To transfer the instance with its files: `berth transfer %s --to %s`",
				v.Name, model.ShellWord(c.To))
	case v.Purging:
		return model.Errorf(model.CodeConflict, "volume %s is being deleted", v.ID)
	}

	image, err := t.transferImage(oci.Scope{Workspace: v.Workspace, Owner: v.Owner}, c.ImageDigest, c.ImageDigest, c.To)
	if err != nil {
		return err
	}

	// Cut the volume's ties to the old owner's job, backup and repository.
	given := *v
	given.Owner = c.To
	given.Job = ""
	given.ShowsBackup = ""
	given.Scope = ""
	if given.Policy == model.PolicyWithJob { // the volume no longer has a job to expire with
		given.Policy = model.DefaultStoragePolicy
	}
	fate := t.volumes.setPurgeTime(&given) // also stores the volume
	t.volumes.transferBackups(v, &given)

	command := "berth up NAME --volume " + given.ID
	if image != "" {
		command += " --image " + image
		t.result.Notice = c.To + " also got the volume's image, as " + image
	}
	t.result.Object = given.ID
	t.addEventOf("volume.transferred", &given, "",
		fmt.Sprintf("%s transferred volume %s from %s to %s; it %s. To use it: %s",
			t.env.Principal, given.Name, v.Owner, c.To, fate, command))
	return t.checkSpaceOfNewOwner(&given)
}

// checkNewOwner checks that the caller can make user the owner of x. Ordinary members can't transfer anything, because
// the new owner isn't asked, yet pays for the object, has it count toward their quotas, and may end up using it by
// name.
func (t *entryTx) checkNewOwner(x model.Owned, user string) error {
	o := x.Ownership()
	w := t.workspace(o.Workspace)
	if !roleOf(t, t.env.Caller, w.ID).IsManager() {
		return t.deniedError("only workspace owners and admins can transfer ownership").
			Advise("Ask one of them. To list members and their roles: `berth member ls`")
	}

	m := members.Get(t, "id", w.ID, user)
	switch {
	case w.IsArchived():
		return model.Errorf(model.CodeConflict, "can't transfer ownership: workspace %s is archived", w.Slug)
	case user == "" || m == nil || m.Role == "":
		return model.InvalidField("to", "%.40q isn't a member of workspace %s. To list members: berth member ls",
			user, w.Slug)
	case user == o.Owner:
		return model.Errorf(model.CodeConflict, "%s already belongs to %s", o.Object, user)
	case !t.env.isClusterAdmin() && user != t.env.Principal && isMemberWithoutConsent(t, w, m):
		return model.Errorf(model.CodeDenied, "can't transfer ownership: %s hasn't used workspace %s yet",
			user, w.Slug).
			Advise("Ask %s to create an instance or job there first, or ask a cluster admin to run the command", user)
	}
	return nil
}

// isMemberWithoutConsent reports whether m was added to a user-created workspace without being asked, and has no
// instances there. Without this check, if anyone can create a workspace, a user could become a colleague's admin just
// by adding the colleague to one.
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

// checkSpaceOfNewOwner rejects a transfer that leaves the new owner using more than half of their quota in the cluster
// state. The new owner isn't asked, so transfers must leave space for their own work. row is the transferred object.
func (t *entryTx) checkSpaceOfNewOwner(row any) error {
	s := spaceUseOf(row)
	used, limit := spaceOf(t, s, s.user)
	if used.Bytes > limit.bytes/2 {
		return model.Errorf(model.CodeConflict, "can't transfer to %s: they already have too many %s",
			s.user, limit.what).
			Advise("Ask %s to delete some", s.user)
	}
	return nil
}
