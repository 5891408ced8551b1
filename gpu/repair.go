package gpu

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"berth/internal/message"
)

// A repair tries to fix a faulty GPU by resetting it or by rebooting its node, and then runs a health check. The
// cluster tracks each repair in a RepairOrder, and drains the affected GPUs so that no new runs (users' containers)
// start on them. The node performs the steps that touch the hardware, and reports each outcome in a RepairResult.

// ReasonRepairFailed is the fault reason for a GPU whose repair has failed.
const ReasonRepairFailed = "repair_failed"

// RepairStep is the progress of a RepairOrder.
type RepairStep string

// A repair goes through waiting → resetting → testing, or draining → rebooting → testing. If the reset doesn't
// help, the reboot sequence may follow. The node performs the resetting, rebooting and testing steps.
const (
	RepairWaiting   RepairStep = "waiting" // waiting for the GPU's runs to finish
	RepairResetting RepairStep = "resetting"
	RepairDraining  RepairStep = "draining" // waiting for the node's runs to finish, and for a safe time to reboot
	RepairRebooting RepairStep = "rebooting"
	RepairTesting   RepairStep = "testing"
	RepairSucceeded RepairStep = "succeeded"
	RepairFailed    RepairStep = "failed"
	RepairCanceled  RepairStep = "canceled"
)

// RepairOrder is an operator's request to repair a GPU, along with its progress.
type RepairOrder struct {
	Epoch   Epoch      `json:"epoch,omitzero" cbor:"1,keyasint" api:"-"` // identifies the repair
	By      string     `json:"by" cbor:"2,keyasint"`
	Step    RepairStep `json:"step" cbor:"3,keyasint"`
	Since   time.Time  `json:"since" cbor:"4,keyasint" doc:"when the current step started"`
	Message string     `json:"message" cbor:"5,keyasint" text:"prose" doc:"current status, or next steps after a failure"`
	GPUs    []string   `json:"gpus" cbor:"6,keyasint" doc:"UUIDs of the GPU and any others that must be reset with it"`
	// BootID is the boot of the node that the request applies to. The node ignores requests meant for another boot,
	// so it doesn't act on this one again after rebooting.
	BootID       string    `json:"boot_id,omitzero" cbor:"7,keyasint" api:"-"`
	Deadline     time.Time `json:"deadline,omitzero" cbor:"8,keyasint,omitzero" doc:"deadline for stopping any runs that are blocking the repair; omitted if there's no deadline"`
	MayReboot    bool      `json:"may_reboot,omitempty" cbor:"9,keyasint,omitempty"`
	HasRebooted  bool      `json:"has_rebooted,omitempty" cbor:"10,keyasint,omitempty"`
	StopServices []string  `json:"stop_services,omitempty" cbor:"11,keyasint,omitempty" doc:"systemd services that may be stopped during the reset, or 'all'"`
	// NeededServices is copied from the RepairResult if the repair fails.
	NeededServices []string `json:"needed_services,omitempty" cbor:"12,keyasint,omitempty" doc:"services that blocked the reset and must be stopped before retrying"`
	ResetFailure   string   `json:"reset_failure,omitempty" cbor:"14,keyasint,omitempty" text:"prose" doc:"reset error that made a reboot necessary"`
	// DrainsHost reports that the repair has reached RepairDraining. From then on, the node takes no new runs until
	// the repair is over.
	DrainsHost bool `json:"drains_node,omitempty" cbor:"13,keyasint,omitempty" api:"-"`
}

// IsActive reports whether the repair is in progress. o may be nil.
func (o *RepairOrder) IsActive() bool {
	return o != nil && o.Step != RepairSucceeded && o.Step != RepairFailed && o.Step != RepairCanceled
}

// HasFailed reports whether the repair has failed. o may be nil.
func (o *RepairOrder) HasFailed() bool { return o != nil && o.Step == RepairFailed }

// IsForNode reports whether the current step is one that the node performs. o may be nil.
func (o *RepairOrder) IsForNode() bool {
	return o != nil && (o.Step == RepairResetting || o.Step == RepairRebooting || o.Step == RepairTesting)
}

// stepTimeout is how long a reset or reboot must run before it can be canceled. Without it, a repair would stay active
// forever if its node never responded.
const stepTimeout = 30 * time.Minute

// CancelableAt returns the earliest time at which the repair can be canceled while its node is reachable.
// It returns zero if the repair can be canceled at any time.
func (o *RepairOrder) CancelableAt() time.Time {
	if o.Step == RepairResetting || o.Step == RepairRebooting {
		return o.Since.Add(stepTimeout)
	}
	return time.Time{}
}

// IsRebootInProgress reports whether the repair has finished draining the node, has requested a reboot, and is still
// active. o may be nil.
func (o *RepairOrder) IsRebootInProgress() bool {
	return o.IsActive() && o.DrainsHost && o.Step != RepairDraining
}

// Method returns the most disruptive action that the repair has taken so far.
func (o *RepairOrder) Method() Repair {
	if o.HasRebooted {
		return RepairReboot
	}
	return RepairReset
}

// Describe returns the status message for an active repair. obstacle is what the repair is waiting for, and is used
// only in RepairWaiting and RepairDraining.
func (o *RepairOrder) Describe(obstacle string) string {
	target := "the GPU"
	if len(o.GPUs) > 1 {
		target = strconv.Itoa(len(o.GPUs)) + " NVLink-connected GPUs"
	}

	rebootCause := ""
	if o.ResetFailure != "" {
		rebootCause = " (" + o.ResetFailure + ")"
	}

	switch o.Step {
	case RepairWaiting:
		return "waiting for " + obstacle + " before resetting " + target
	case RepairResetting:
		return "resetting " + target
	case RepairDraining:
		return "waiting for " + obstacle + " before rebooting the node" + rebootCause
	case RepairRebooting:
		return "rebooting the node" + rebootCause
	}
	return "running a health check after the " + string(o.Method())
}

// AllServices is a wildcard for RepairOrder.StopServices. It matches every systemd service that has the GPU open.
const AllServices = "all"

// CanStop reports whether the repair is allowed to stop the given service.
func (o *RepairOrder) CanStop(service string) bool {
	return slices.Contains(o.StopServices, service) || slices.Contains(o.StopServices, AllServices)
}

var serviceName = regexp.MustCompile(`^\w[\w.:@-]{0,100}\.service$`)

// IsServiceName reports whether text is a systemd service name that needs no quoting in a shell.
func IsServiceName(text string) bool { return serviceName.MatchString(text) }

// RepairResult is the outcome of one step of a RepairOrder, as reported by the node.
type RepairResult struct {
	Epoch Epoch      `json:"epoch" cbor:"1,keyasint"`
	Step  RepairStep `json:"step" cbor:"2,keyasint"`
	// Failure says why the step failed, or is empty if it succeeded.
	Failure string `json:"failure,omitempty" cbor:"3,keyasint,omitempty" max:"message"`
	// MayNeedReboot reports that the GPU or its driver caused the failure, so a reboot might help.
	MayNeedReboot bool `json:"may_need_reboot,omitempty" cbor:"4,keyasint,omitempty"`
	// NeededServices lists the systemd services that block the reset, but that the RepairOrder doesn't allow the
	// node to stop.
	NeededServices []string `json:"needed_services,omitempty" cbor:"5,keyasint,omitempty"`
	// Untested says why the health check was skipped, if RepairTesting succeeded without one.
	Untested string `json:"untested,omitempty" cbor:"6,keyasint,omitempty" max:"message"`
}

// firstSeparateReset is the lowest major compute capability (Ampere) at which a GPU with NVLinks can be reset on its
// own.
const firstSeparateReset = 8

// ResetGroup returns the UUID of d, followed by the UUIDs of the GPUs that must be reset together with it. Before
// Ampere, that's every GPU connected to d by NVLink, directly or through other GPUs.
func ResetGroup(d *Info, links []Link) []string {
	group := []string{d.UUID}

	majorText, _, _ := strings.Cut(d.Capability, ".")
	major, err := strconv.Atoi(majorText)
	if err != nil || major >= firstSeparateReset {
		return group
	}

	// Search breadth-first, using group as the queue.
	for i := 0; i < len(group); i++ {
		for _, link := range links {
			if link.NVLink <= 0 {
				continue
			}
			if link.A == group[i] && !slices.Contains(group, link.B) {
				group = append(group, link.B)
			}
			if link.B == group[i] && !slices.Contains(group, link.A) {
				group = append(group, link.A)
			}
		}
	}
	return group
}

// NeedsReboot reports whether the device has a fault that a reset can't fix.
func (d *Device) NeedsReboot() bool { return d.Missing || d.Repair == RepairReboot }

// RepairOrderAfter returns a copy of d.RepairOrder, updated with the node's result for the current step.
// It changes Message only if the repair is over.
func (d *Device) RepairOrderAfter(result RepairResult) RepairOrder {
	o := *d.RepairOrder

	// A passed health check doesn't count while the GPU still has a fault.
	stillFaulty := d.Missing || (d.Health != Healthy && !d.IsBeingTested())
	if result.Failure == "" && o.Step == RepairTesting && stillFaulty {
		result.Failure = "GPU is still faulty: " + cmp.Or(d.Brief(), "not listed by the driver")
		result.MayNeedReboot = true
	}

	if result.Failure == "" {
		// The step succeeded. RepairRebooting doesn't advance here, because it's complete only once the node has booted.
		switch o.Step {
		case RepairResetting:
			o.Step = RepairTesting
		case RepairTesting:
			o.Step = RepairSucceeded
			method := string(o.Method())
			o.Message = "health check passed after the " + method
			if result.Untested != "" {
				o.Message = "no faults after the " + method + ", but the health check was skipped: " + result.Untested
			}
		}
		return o
	}

	// The step failed. Escalate to a reboot if that's allowed and might help.
	triedReboot := o.DrainsHost || o.HasRebooted
	if result.MayNeedReboot && o.MayReboot && !triedReboot {
		o.Step = RepairDraining
		o.DrainsHost = true
		o.ResetFailure = result.Failure
		return o
	}

	// The service names come from the node, and nextAction puts them in a shell command, so they must all be valid.
	invalid := func(name string) bool { return !IsServiceName(name) }
	if !slices.ContainsFunc(result.NeededServices, invalid) {
		o.NeededServices = result.NeededServices
	}
	o.Step = RepairFailed
	o.Message = result.Failure + ". " + o.nextAction(d.UUID, result.MayNeedReboot)
	return o
}

// nextAction says what an operator can do after a failed repair.
func (o *RepairOrder) nextAction(uuid string, mayNeedReboot bool) string {
	command := "berth admin device repair " + uuid
	switch {
	case len(o.NeededServices) > 0:
		return "To stop services during the reset: " + command + " --stop " + strings.Join(o.NeededServices, ",")
	case mayNeedReboot && o.HasRebooted:
		return "Rebooting didn't help, so power-cycle the node or replace the GPU. To retry: " + command
	case mayNeedReboot:
		return "Rebooting the node may help: " + command + " --reboot"
	}
	return "To retry: " + command
}

// WithRepairDrains returns what d.Drains should be, given all of the devices on d's node. It keeps the drains from
// operators and tools. It adds one drain for each active repair that resets d, and one if d's own repair has failed.
func WithRepairDrains(d *Device, onNode []*Device, now time.Time) []Drain {
	isRepairDrain := func(drain Drain) bool { return drain.RepairOf != "" }
	drains := slices.DeleteFunc(slices.Clone(d.Drains), isRepairDrain)

	for _, other := range onNode { // includes d itself
		o := other.RepairOrder
		beingRepaired := o.IsActive() && slices.Contains(o.GPUs, d.UUID)
		ownRepairFailed := o.HasFailed() && other.UUID == d.UUID
		if !beingRepaired && !ownRepairFailed {
			continue
		}

		drain := Drain{
			By:       o.By,
			Source:   "repair",
			Reason:   "repairing GPU " + strconv.Itoa(other.Index),
			Since:    now,
			Deadline: o.Deadline,
			RepairOf: other.UUID,
		}
		if o.HasFailed() {
			drain.Reason = "repair failed"
			drain.Deadline = time.Time{}
		}

		// If this repair was already draining d, carry over that drain's progress.
		i := slices.IndexFunc(d.Drains, func(existing Drain) bool { return existing.RepairOf == other.UUID })
		if i >= 0 {
			existing := d.Drains[i]
			drain.Since = existing.Since
			drain.DeadlinePassed = existing.DeadlinePassed && existing.Deadline.Equal(drain.Deadline)
		}
		drains = append(drains, drain)
	}
	return drains
}

// RepairDrain returns the UUID of a GPU whose repair is keeping runs off the device, or "" if there is none.
func (d *Device) RepairDrain() string {
	for _, drain := range d.Drains {
		if drain.RepairOf != "" {
			return drain.RepairOf
		}
	}
	return ""
}

// repairProblem returns the fault for a device that a repair has drained.
func (d *Device) repairProblem() Fault {
	o := d.RepairOrder
	if o.HasFailed() {
		return Fault{Reason: ReasonRepairFailed, Text: message.New("repair failed").Advise("%s", capitalize(o.Message))}
	}
	if o.IsActive() {
		return Fault{
			Reason: ReasonDrained,
			Text:   message.New("GPU is being repaired").Advise("%s", capitalize(o.Message)),
		}
	}

	// The device has no active or failed repair of its own, so the drain belongs to another GPU's repair.
	return Fault{
		Reason: ReasonDrained,
		Text: message.New("GPU is drained for a repair").
			Advise("For details: `berth admin device get %s`", d.RepairDrain()),
	}
}

// capitalize turns a status phrase into a sentence.
func capitalize(phrase string) string {
	if phrase == "" || phrase[0] < 'a' || phrase[0] > 'z' {
		return phrase
	}
	return strings.ToUpper(phrase[:1]) + phrase[1:]
}
