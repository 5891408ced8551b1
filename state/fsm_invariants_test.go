package state

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
)

// The invariants recognize rows by their addresses, but a packed row is read as a copy, so nothing is packed here. The
// tests that use statetest or simrack pack every cold row.
func init() { memdb.UnpackedRows = math.MaxInt }

// invariant is a condition on each state, or on the step that a command makes from one state to
// the next.
type invariant struct {
	holds func(before, after View, cmd Command) error
	about []string // tables whose changes can break the condition; nil: always check
}

var invariantsAll = func() []invariant {
	i, r, n, d, w, v := instances.Name, runs.Name, nodes.Name, devices.Name, workspaces.Name, volumes.Name
	money := []string{billing.UsageSums.Name, billing.Ledger.Name, billing.Meters.Name, billing.Totals.Name, billing.Accounts.Name, w, clusters.Name}
	return []invariant{
		{devicesHold, []string{d, r}}, {devicesKept, []string{d}}, {singleGPUOnlyHolds, []string{d}}, {devicesBlocked, []string{d, n}}, {runsForward, []string{r, d}},
		{runsOfInstances, []string{i, r}}, {concurrencyHolds, []string{r}}, {namesUnique, []string{w, i}}, {timeForward, nil},
		{volumesAttached, []string{v, i, r}}, {volumesFit, []string{v, r}}, {volumesKept, []string{v}},
		{transfersHold, []string{v, backups.Name, obsoleteFiles.Name}},
		{backupsHold, []string{backups.Name, nodes.Name}},
		{restartsWait, []string{r}}, {gangsWhole, []string{i, r}}, {gangsFollowRanks, []string{i}},
		{repairsHold, []string{d, n, r}}, {launchersEndGangs, []string{i, r}},
		{dependenciesHold, []string{i, r}}, {setupImagesArePinned, []string{i, r}},
		{gangNetworksApart, []string{r}}, {gangsStartTogether, []string{r, n}},
		{moneyBalances, append(money, r)}, {metersComplete, []string{r, billing.Meters.Name, runCounts.Name}},
		{budgetsHold, money}, {leasesForward, []string{billing.Meters.Name}},
		{plansHold, nil}, {admissionHolds, nil}, {monthsHold, nil}, {killSwitchStops, nil},
		{timesKept, nil}, {waitsBounded, nil}, {preemptionsHold, []string{r}},
		{evictionsHold, []string{r}}, {gpuFailuresFree, []string{r}},
		{suspensionsHold, []string{d, n}}, {externalsHold, nil},
		{nodesKept, nil}, {ownersStay, []string{members.Name}}, {projectsHold, []string{projects.Name, i, r}},
		{sshKeysHold, []string{authorizedKeys.Name, workspaces.Name}},
		{secretsHold, []string{secrets.Name, i, workspaces.Name}}, {ordersHold, nil},
		{placesOpen, nil}, {placesAllowed, nil}, {labelsStay, []string{nodesName}}, {tokensSpent, nil},
		{keysKeep, []string{keys.Name}}, {auditGrows, []string{audits.Name}}, {readersDecided, []string{events.Name}},
		{drainsAnnounced, []string{d, n, r}}, {stopsAnnounced, []string{r}}, {placesKept, []string{i, r}},
		{drainsHold, []string{d, r}}, {faultPoliciesInherited, []string{r, w}}, {timeLimitsHold, []string{r, w}},
		{heldTimeCounts, nil}, {jobsFunded, []string{billing.Meters.Name}},
		{volumesReplacedOpenly, []string{v}}, {arraysHold, []string{i, r, v}}, {jobBudgetsHold, []string{i, billing.Meters.Name, billing.JobAccounts.Name}},
		{reservationsHold, []string{reservations.Name, r, w, members.Name}}, {calendarTicked, nil},
		{guaranteesHold, []string{r, w}}, {guaranteesCovered, []string{w}}, {reclaimsHold, []string{r}},
		{savedFilesReturn, []string{r}}, {deletionsAnnounced, []string{v, i}}, {oneClockHolds, []string{i, r, w}},
		{usersStay, []string{knownUsers.Name, members.Name}},
		{removalsHold, []string{removedUsers.Name, members.Name}}, {formerUsersRunNothing, []string{i, r}},
		{spaceHolds, []string{usedSpaces.Name}}, {storageSumsHold, []string{v, backups.Name}}, {grantsHold, nil}, {livesPaid, nil},
		{statusCountsHold, []string{i, r}}, {lateVolumesHold, []string{v, backups.Name}},
		{usageFollows, nil}, {ratesFrozen, nil}, {ledgerForward, nil}, {usageTotals, nil},
	}
}()

// checkedWhole is how often all invariants are checked, whatever the entry has changed: every
// 16 entries.
const checkedWhole = 16

// invariants checks a state and the step that a command has made. docs/internals/rules explains the
// names of the invariants.
func invariants(before, after View, cmd Command) error {
	whole := after.Index()%checkedWhole == 0 || cmd == nil // nil: a restore has replaced all tables
	changed := map[string]bool{}
	isChanged := func(table string) bool {
		if _, ok := changed[table]; !ok {
			changed[table] = !unchanged(before, after, table)
		}
		return changed[table]
	}
	for i := range invariantsAll {
		x := &invariantsAll[i]
		if !whole && x.about != nil && !slices.ContainsFunc(x.about, isChanged) {
			continue
		}
		if err := x.holds(before, after, cmd); err != nil {
			return err
		}
	}
	return nil
}

// devicesHold: at most 1000 milli of a device are held, and each holder is a run that lists the
// device.
func devicesHold(_, v View, _ Command) error {
	for d := range v.Devices() {
		if d.HeldMilli() > gpu.MilliPerDevice {
			return fmt.Errorf("I1: %d of 1000 milli of device %s are held: %v", d.HeldMilli(), d.UUID, d.Holders)
		}
		if p := v.Device(d.Parent); p != nil && p.Node == d.Node && len(p.Holders) > 0 && len(d.Holders) > 0 {
			return fmt.Errorf("I1: %s and its slice %s are both held", p.UUID, d.UUID)
		}
		if d.State != d.DeriveState() {
			return fmt.Errorf("device %s is %s, its holders say %s", d.UUID, d.State, d.DeriveState())
		}
		for _, h := range d.Holders {
			r := v.Run(h.Run)
			switch {
			case h.Milli <= 0:
				return fmt.Errorf("I1: %s holds %d milli of %s", h.Run, h.Milli, d.UUID)
			case r == nil || !slices.Contains(r.Devices, model.DeviceAllocation{UUID: d.UUID, Milli: h.Milli}):
				return fmt.Errorf("I1: run %s holds %s without listing it", h.Run, d.UUID)
			case r.Node != d.Node || r.Epoch != h.Epoch || !r.Unreleased || r.Phase.IsTerminal() != h.Releasing:
				return fmt.Errorf("I1: device %s has %+v, its run is %s on %s, %+v", d.UUID, h, r.Phase, r.Node, r.Epoch)
			}
		}
	}
	return nil
}

// devicesKept: a device loses a holder only after the end of the run, by the node's release, a
// new boot or a fence.
func devicesKept(before, after View, cmd Command) error {
	report, _ := cmd.(*Report)
	for d := range before.Devices() {
		now := after.Device(d.UUID)
		if now == d {
			continue
		}
		if now == nil {
			if !mayDelete(after, cmd, d) {
				return fmt.Errorf("device %s is gone by %T, it was %+v", d.UUID, cmd, d)
			}
			now = &gpu.Device{}
		}
		for _, h := range d.Holders {
			kept := slices.ContainsFunc(now.Holders, func(n gpu.Holder) bool { return n.Run == h.Run && n.Milli == h.Milli })
			if !kept && !mayFree(before, after, report, d, h) && !fenced(before, after, cmd, d, h) {
				return fmt.Errorf("I1: %s lost its holder %s by %T", d.UUID, h.Run, cmd)
			}
		}
	}
	return nil
}

// mayDelete reports whether a command may delete a device: with its node, by an operator as a
// missing one, beyond the limit of a node, as a destroyed MIG device, as a GPU that wasn't accepted, or if another GPU took its place.
func mayDelete(after View, cmd Command, d *gpu.Device) bool {
	switch c := cmd.(type) {
	case *RemoveNode:
		return c.Node == d.Node && len(d.Holders) == 0
	case *ForgetDevice:
		return c.UUID == d.UUID && d.Missing && len(d.Holders) == 0
	case *Report:
		isExcess := len(collect(devices.Scan(after.txn, "node", d.Node))) >= model.MaxNodeDevices && len(d.Holders) == 0
		replaced := slices.ContainsFunc(collect(devices.Scan(after.txn, "node", d.Node)), func(other *gpu.Device) bool {
			return other.PCIBusID != "" && other.PCIBusID == d.PCIBusID && other.ListedAtBoot != d.ListedAtBoot
		})
		return c.Node == d.Node && (isExcess || d.Parent != "" || replaced || d.Unaccepted && len(d.Holders) == 0)
	}
	return d.Missing && (d.Parent != "" || d.ReplacedBy != "" || d.Unaccepted)
}

// devicesBlocked: exactly the devices of quarantined containers on the same node are blocked.
func devicesBlocked(_, v View, _ Command) error {
	for d := range v.Devices() {
		var by []string
		for _, o := range v.Node(d.Node).Orphans {
			if slices.Contains(o.Devices, d.UUID) {
				by = append(by, o.Container)
			}
		}
		if len(by) == 0 && d.Blocked != "" || len(by) > 0 && !slices.Contains(by, d.Blocked) {
			return fmt.Errorf("I13: device %s is blocked by %q, its node's orphans on it are %q", d.UUID, d.Blocked, by)
		}
	}
	return nil
}

func mayFree(before, after View, report *Report, d *gpu.Device, h gpu.Holder) bool {
	if report == nil || report.Node != d.Node || !after.Run(h.Run).Phase.IsTerminal() {
		return false
	}
	if report.Stamp.BootID != before.Node(d.Node).Stamp.BootID {
		return true
	}
	return slices.ContainsFunc(report.Released, func(r model.DeviceRelease) bool {
		return !r.Stuck && r.Device == d.UUID && r.Run == h.Run && r.Epoch == h.Epoch
	})
}

// runsForward: a run is never deleted too early, moved to another node, or set back to an
// earlier phase.
func runsForward(before, after View, cmd Command) error {
	for r := range before.AllRuns() {
		now := after.Run(r.ID)
		switch {
		case now == r:
		case now == nil:
			if !mayForget(before, after, r, cmd) {
				return fmt.Errorf("run %s is gone", r.ID)
			}
		case now.Phase != r.Phase && !r.Phase.CanBecome(now.Phase):
			return fmt.Errorf("run %s went from %s to %s", r.ID, r.Phase, now.Phase)
		case now.Instance != r.Instance || now.Workspace != r.Workspace || now.Attempt != r.Attempt:
			return fmt.Errorf("run %s became another's: %+v, %+v", r.ID, r, now)
		case r.Desired == model.RunDesiredStopped && now.Desired != r.Desired:
			return fmt.Errorf("run %s is wanted again", r.ID)
		case r.Node != "" && (now.Node != r.Node || now.Epoch != r.Epoch || !slices.Equal(now.Devices, r.Devices)):
			return fmt.Errorf("run %s was moved: %+v, %+v", r.ID, r, now)
		case !r.Phase.IsActive() && !r.Unreleased && now.Unreleased:
			if r.Phase != model.PhasePending {
				return fmt.Errorf("ended run %s has devices again", r.ID)
			}
		}
	}
	for r := range after.AllRuns() {
		if r.Phase.IsActive() != (r.Node != "") && !r.Phase.IsTerminal() && r.Kind != model.KindExternal {
			return fmt.Errorf("run %s is %s on node %q", r.ID, r.Phase, r.Node)
		}
		if err := holdsWhatItLists(after, r); err != nil {
			return err
		}
	}
	return nil
}

// mayForget reports whether a command may delete a run: FoldHistory deletes old ended runs, and
// a denied external run is deleted after a day.
func mayForget(before, after View, r *model.Run, cmd Command) bool {
	switch c := cmd.(type) {
	case *FoldHistory:
		inst := before.Instance(r.Instance)
		ended := min(c.Before, after.At().Add(-24*time.Hour).UnixMicro())
		return r.Phase.IsTerminal() && r.Times.Ended.UnixMicro() < ended && (inst == nil || inst.Run != r.ID) &&
			!r.Unreleased && r.ExpiresAt.IsZero() && r.Log != model.LogKept && r.Log != model.LogDeleting
	case *Tick:
		return r.Kind == model.KindExternal && r.Phase == model.PhaseFailed && !r.ExpiresAt.IsZero() && !r.ExpiresAt.After(after.At())
	}
	return false
}

func holdsWhatItLists(v View, r *model.Run) error {
	held := 0
	for _, a := range r.Devices {
		if d := v.Device(a.UUID); d != nil && slices.ContainsFunc(d.Holders, func(h gpu.Holder) bool { return h.Run == r.ID }) {
			held++
		}
	}
	if r.Phase.IsActive() && held != len(r.Devices) {
		return fmt.Errorf("I1: run %s is %s and holds %d of its %d devices", r.ID, r.Phase, held, len(r.Devices))
	}
	if r.Unreleased != (held > 0) {
		return fmt.Errorf("run %s: unreleased is %v, it holds %d devices", r.ID, r.Unreleased, held)
	}
	return nil
}

// runsOfInstances: an instance has at most one run that hasn't ended, and names that run.
func runsOfInstances(_, v View, _ Command) error {
	for ws := range v.Workspaces("") {
		for i := range v.Instances(ws.ID, "") {
			if err := runsOfInstance(v, i); err != nil {
				return err
			}
		}
	}
	for r := range v.AllRuns() {
		if i := v.Instance(r.Instance); !r.Phase.IsTerminal() && r.Kind != model.KindExternal && (i == nil || i.Run != r.ID) {
			return fmt.Errorf("run %s is %s, but not its instance's run", r.ID, r.Phase)
		}
	}
	return nil
}

func runsOfInstance(v View, i *model.Instance) error {
	run := v.Run(i.Run)
	status, reason, message := deriveStatus(i, run)
	switch {
	case status != i.Status || reason != i.Reason || message != i.Message:
		return fmt.Errorf("instance %s shows %s (%s), its run says %s (%s)", i.ID, i.Status, i.Reason, status, reason)
	case (run == nil) != (i.Attempts == 0) || run != nil && (run.Instance != i.ID && run.Group != i.ID || run.Attempt != i.Attempts):
		return fmt.Errorf("instance %s has run %q after %d attempts: %+v", i.ID, i.Run, i.Attempts, run)
	case i.NextRun != "" && (run == nil || i.Desired != model.DesiredRunning ||
		!slices.ContainsFunc(gangRanks(v, i), func(m *model.Instance) bool { return !v.Run(m.Run).Phase.IsTerminal() })):
		return fmt.Errorf("instance %s waits for nothing to make run %s", i.ID, i.NextRun)
	case i.Desired != model.DesiredRunning && run != nil && run.Desired == model.RunDesiredRunning:
		return fmt.Errorf("instance %s is wanted %s, its run %s wanted on", i.ID, i.Desired, run.ID)
	case i.Desired == model.DesiredDeleted && (run == nil || run.Phase.IsTerminal()) && i.Group == "" && len(collect(v.StoredTasks(i.ID))) == 0:
		return fmt.Errorf("instance %s is deleted, nothing of it is left, but it is still there", i.ID)
	case i.Status != model.StatusRunning && len(i.Access) > 0:
		return fmt.Errorf("instance %s is %s and can be reached", i.ID, i.Status)
	}
	return nil
}

// concurrencyHolds: no entry raises what active runs hold above a limit in force after the entry.
func concurrencyHolds(before, after View, _ Command) error {
	had, has := heldByScope(before), heldByScope(after)
	for old, run := range changes(before, after, runs) { // a start in the user's own reservation needs no room under a limit
		if old != nil && run != nil && old.Node == "" && run.Phase.IsActive() && isInOwnReservations(after, run) {
			for _, scope := range scopesOfRun(run) {
				sum := has[scope]
				sum.Add(&run.Resources, -1)
				has[scope] = sum
			}
		}
	}
	for scope, is := range has {
		was, limits := had[scope], after.Cluster().Limits
		if w := after.Workspace(scope.Workspace); w != nil {
			limits = w.Limits.LimitTable
			if is.Runs > was.Runs && w.IsArchived() {
				return fmt.Errorf("workspace %s is archived and went from %d to %d active runs", w.ID, was.Runs, is.Runs)
			}
		}
		for what, x := range map[string]struct {
			limit     *int64
			isPerUser bool
			was, is   int64
		}{
			"runs":             {limits.MaxConcurrentRuns, false, was.Runs, is.Runs},
			"runs of one user": {limits.UserConcurrentRuns, true, was.Runs, is.Runs},
			"GPUs":             {limits.GPUs, false, ceil(was.Resources.GPUMilli), ceil(is.Resources.GPUMilli)},
			"GPUs of one user": {limits.UserGPUs, true, ceil(was.Resources.GPUMilli), ceil(is.Resources.GPUMilli)},
		} {
			if x.limit != nil && x.isPerUser == (scope.User != "") && x.is > x.was && x.is > *x.limit {
				return fmt.Errorf("I3: %+v went from %d to %d %s, the limit is %d", scope, x.was, x.is, what, *x.limit)
			}
		}
	}
	return nil
}

// ceil returns the smallest number of whole GPUs with the thousandths.
func ceil(milli int64) int64 { return (milli + 999) / 1000 }

// heldByScope sums the active runs of each workspace, of each user there, of each user and of the cluster.
func heldByScope(v View) map[RunScope]RunTotals {
	sums := map[RunScope]RunTotals{}
	for r := range v.AllRuns() {
		if !r.Phase.IsActive() {
			continue
		}
		for _, scope := range scopesOfRun(r) {
			sum := sums[scope]
			sum.Runs++
			sum.Resources.GPUMilli += int64(r.Resources.GPUCount * r.Resources.MilliPerGPU())
			sums[scope] = sum
		}
	}
	return sums
}

func scopesOfRun(r *model.Run) map[string]RunScope {
	scopes := map[string]RunScope{"cluster": {}, "workspace": {Workspace: r.Workspace}}
	if r.User != "" {
		scopes["user"], scopes["user in workspace"] = RunScope{User: r.User}, RunScope{r.Workspace, r.User}
	}
	if r.IsUserUnverified {
		delete(scopes, "user")
	}
	return scopes
}

func namesUnique(_, v View, _ Command) error {
	slugs, defaults := map[string]bool{}, 0
	for ws := range v.Workspaces("") {
		if !ws.DeletedAt.IsZero() {
			continue
		}
		if slugs[ws.Slug] || v.WorkspaceBySlug(ws.Slug) != ws {
			return fmt.Errorf("slug %q is another's too", ws.Slug)
		}
		slugs[ws.Slug] = true
		if ws.IsDefault {
			defaults++
		}
		names := map[string]bool{}
		for i := range v.Instances(ws.ID, "") {
			if i.Desired == model.DesiredDeleted || i.Array != "" { // members are found through their arrays
				continue
			}
			ref := i.JobScope() + model.OwnedRef(i.Owner, i.Name)
			isOfFormerUser := strings.HasPrefix(i.Owner, model.FormerUserPrefix) // several removed users can have had one name
			if names[ref] && !isOfFormerUser {
				return fmt.Errorf("instance name %q is there twice in %s", ref, ws.Slug)
			}
			if !slices.Contains(v.InstancesNamed(ws.ID, i.Name), i) {
				return fmt.Errorf("instance %q isn't found by its name in %s", ref, ws.Slug)
			}
			if !i.IsNamesake && v.InstanceByName(ws.ID, i.Name) != i {
				return fmt.Errorf("two instances have the pages at the name %q in %s", i.Name, ws.Slug)
			}
			names[ref] = true
		}
	}
	if v.Cluster() != nil && defaults != 1 {
		return fmt.Errorf("there are %d default workspaces", defaults)
	}
	return nil
}

func timeForward(before, after View, cmd Command) error {
	if _, resets := cmd.(*ResetClock); resets && after.ClockResets() == before.ClockResets()+1 &&
		after.At().Before(before.At()) && after.Index() > before.Index() {
		return nil
	}
	if after.ClockResets() != before.ClockResets() || after.At().Before(before.At()) || after.Index() < before.Index() {
		return fmt.Errorf("%T took the state from %s to %s", cmd, before.At(), after.At())
	}
	return nil
}
