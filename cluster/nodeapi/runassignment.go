package nodeapi

import (
	"fmt"
	"slices"

	"berth/model"
	"berth/model/oci"
	"berth/model/redact"
	"berth/model/sealedenv"
	"berth/state"
)

// This file builds the assignment for a single run, which is one execution of an instance (a notebook, job or service)
// in a container. Some runs belong to a gang: a set of jobs, called ranks, that start together.

// assignment returns everything a node needs to start, monitor and stop a run's container. It includes the decrypted
// secrets only if the run can still start or restart. An error means that a secret is missing or can't be decrypted.
func (s *Server) assignment(view state.View, run *model.Run) (model.Assignment, error) {
	a := model.Assignment{
		Run:         run.ID,
		Instance:    run.Instance,
		Workspace:   run.Workspace,
		Kind:        run.Kind,
		Attempt:     run.Attempt,
		Desired:     run.Desired,
		StopReason:  run.StopReason,
		StopMessage: run.StopMessage,
		Phase:       run.Phase,
		Epoch:       run.Epoch,
		Devices:     run.Devices,
		Resources:   run.Resources,
		Spec:        run.Spec,
		Lease:       hardLease(view, run),
		Unreleased:  run.Unreleased,
		ImageScope:  view.ImageScope(run),
		Gang:        assignedGang(view, run),
		GangWait:    run.GangWait,
	}

	if keys := ownerKeys(view, run); keys != nil && !run.Phase.IsTerminal() {
		for i := range keys.Keys {
			key := &keys.Keys[i]
			a.AuthorizedKeys = append(a.AuthorizedKeys, key.AuthorizedLine(key.PublicKey))
		}
	}

	// A port published on the node's address would bypass the login that the cluster requires for all access.
	if run.RequiresLogin {
		a.Spec.Ports = unpublishPorts(run.Spec.Ports)
	}
	a.ClosedPorts = view.ClosedPorts(run)

	// In a gang with a launcher, only rank 0 runs the command that the probe checks. The other ranks just serve SSH.
	if run.ServesLauncher() {
		a.Spec.Probe = nil
	}

	if previous := view.Run(run.Replaces); previous != nil {
		a.IsRerun = previous.Phase == model.PhaseSucceeded
	}

	a.IsIdle = run.IsIdle()
	a.ResourcePressure = run.ResourcePressure()
	a.Warnings = slices.Clone(run.Warnings)
	a.User = run.User
	if w := view.Workspace(run.Workspace); w != nil {
		a.WorkspaceName = w.Slug
	}
	a.Volume = view.AssignedVolume(run)

	inst := view.Instance(run.Instance)
	if inst == nil {
		return withoutCommand(a), nil
	}

	a.Name = inst.Name
	a.Owner = inst.Owner
	a.DeleteAt = inst.ToBeDeletedAt
	a.Cache = view.CacheID(inst, run)
	restrictSSHKeys(&a, run, &inst.SSHKeyRestrictions)
	if inst.Warning != nil {
		a.Warnings = append(a.Warnings, *inst.Warning)
	}

	a.IsNeverRetried = !state.RestartsAfterGPUFailure(inst, run)
	if restartsLocally(inst, run) {
		a.RestartPolicy = new(inst.RestartPolicy)
		a.Restarts = run.Restarts
	}

	// A run that can no longer start needs its command and secrets only if the node may restart it.
	if !canStart(run) {
		if a.RestartPolicy == nil {
			return withoutCommand(a), nil
		}
		if err := s.openSecrets(&a, inst, run, view); err != nil {
			// A deleted secret rules out a restart, but it mustn't stop the running process.
			return withoutCommand(a), nil
		}
		return a, nil
	}

	// Inputs are the results of the jobs that this one depends on. A part of a job (a task of an array or a rank of a
	// gang) may have inputs without any dependencies of its own.
	mayHaveInputs := len(inst.After) > 0 || inst.IsPart()
	if mayHaveInputs {
		a.InputsMiB = view.InputsMiB(run)
	}

	if err := s.openSecrets(&a, inst, run, view); err != nil {
		return a, err
	}
	if err := s.openLogin(&a, view); err != nil {
		return a, err
	}
	s.addGangSecret(&a, run)
	return a, nil
}

// restartsLocally reports whether a node that's cut off from the cluster may restart a run's process by itself. That's
// never allowed for a gang, whose ranks must restart together.
func restartsLocally(inst *model.Instance, run *model.Run) bool {
	inGang := run.Group != ""
	return inst.RestartPolicy.ShouldRestart(model.PhaseFailed) && !inGang && run.Desired == model.RunDesiredRunning
}

// withoutCommand returns a without the fields that are needed only to create a container.
func withoutCommand(a model.Assignment) model.Assignment {
	a.Spec.Entrypoint = nil
	a.Spec.Command = nil
	a.Secrets = nil
	a.RestartPolicy = nil
	a.Spec.Env = nil
	return a
}

// unpublishPorts returns a copy of ports in which none is published. Nodes always publish SSH ports, so those become
// plain TCP ports: nothing guarantees that the process listening there requires a login.
func unpublishPorts(ports []model.Port) (unpublished []model.Port) {
	for _, p := range ports {
		p.Publish = false
		if p.Protocol == "SSH" {
			p.Protocol = "TCP"
		}
		unpublished = append(unpublished, p)
	}
	return unpublished
}

// assignedGang returns what a run's node needs to know about the other ranks, or nil if the run has no gang network.
func assignedGang(view state.View, run *model.Run) *model.AssignedGang {
	if len(run.Ranks) == 0 {
		return nil
	}

	gang := &model.AssignedGang{Rank: run.Rank, HasLauncher: run.HasLauncher, RDMA: run.RDMA}
	if run.RDMA != "" {
		gang.WorkspaceNames = view.Workspace(run.Workspace).TrustedNames()
	}

	for _, rank := range run.Ranks {
		gang.Ranks = append(gang.Ranks, model.AssignedRank{
			Name:    rank.Name,
			Node:    rank.NodeName,
			Address: rank.Address,
			VNI:     rank.VNI,
			MTU:     rank.MTU,
		})
	}
	return gang
}

// restrictSSHKeys moves restricted public keys (those with an expiry or allowed client addresses) from a run's
// environment to its authorized_keys file. That file can express the restrictions, and can change while the container
// is running.
func restrictSSHKeys(a *model.Assignment, run *model.Run, restrictions *model.Restrictions) {
	if restrictions.IsEmpty() {
		return
	}

	publicKeys, otherEnv := run.Spec.SplitSSHKeys()
	for _, key := range publicKeys {
		a.AuthorizedKeys = append(a.AuthorizedKeys, restrictions.AuthorizedLine(key))
	}
	a.Spec.Env = otherEnv
}

// hardLease returns the run's lease if the node must stop the run when the lease expires, and nil otherwise. A lease
// says how long a run may continue without contacting the cluster.
func hardLease(view state.View, run *model.Run) *model.Lease {
	if m := view.Meter(run.ID); m != nil && m.Lease != nil && m.Lease.IsDeadline {
		return m.Lease
	}
	return nil
}

// openSecrets decrypts the instance's secrets and adds them to the assignment: the run's API token, the template's
// secret variables, the sealed environment variables, and any named secrets that the run uses.
func (s *Server) openSecrets(a *model.Assignment, inst *model.Instance, run *model.Run, view state.View) error {
	needsToken := a.Spec.API != ""
	if len(inst.Secrets) == 0 && len(a.Spec.Secrets) == 0 && !needsToken && !sealedenv.HasSecrets(a.Spec.Env) {
		return nil
	}

	env, err := sealedenv.OpenForTask(s.cluster, a.Spec.Env, view.Instance(inst.Array), inst)
	if err != nil {
		return err
	}
	a.Spec.Env = env

	// The node removes everything in Secrets from the errors that it reports and logs. The spaces in these keys keep them
	// from colliding with a template's variables.
	a.Secrets = map[string]model.Secret{}
	for name, values := range redact.HiddenValues(env) {
		for i, value := range values {
			a.Secrets[fmt.Sprintf("env %s %d", name, i)] = model.NewSecret(value)
		}
	}

	if needsToken {
		a.Secrets[model.RunTokenKey] = model.RunToken(s.cluster, a.Run)
	}

	for name, sealed := range inst.Secrets {
		secret, err := s.cluster.Open(sealed)
		if err != nil {
			return fmt.Errorf("environment variable %s: %w", name, err)
		}
		a.Secrets[name] = secret
	}

	for _, ref := range a.Spec.Secrets {
		found, err := view.SecretForRun(inst, run, ref.Name)
		if err != nil {
			return err
		}
		secret, err := s.cluster.Open(found.Value)
		if err != nil {
			return fmt.Errorf("secret %s: %w", ref.Name, err)
		}
		a.Secrets[ref.Key()] = secret
	}
	return nil
}

// openLogin adds the decrypted credentials for the image's registry to the assignment, if the cluster has any.
func (s *Server) openLogin(a *model.Assignment, view state.View) error {
	reference, err := oci.ParseReference(a.Spec.Image)
	if err != nil {
		return nil // the node will report why the image can't be pulled
	}

	registry := view.Registry(reference.Registry())
	if registry == nil {
		return nil
	}

	password, err := s.cluster.Open(registry.Password)
	if err != nil {
		return fmt.Errorf("credentials for registry %s: %w", registry.Host, err)
	}

	a.Login = &model.RegistryLogin{Host: registry.Host, Username: registry.Username, Password: password}
	return nil
}
