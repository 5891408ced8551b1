package workload

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/quantity"
	"berth/model"
)

const restartHelp = "`when` to restart: never, on-loss (node reboot or drain), on-failure or always; :N limits the restarts, " +
	"e.g. on-failure:3. Add ,on-unreachable:15m or ,on-gpu-fault to move off a bad node or GPU, " +
	"or ,on-timeout:5 to requeue a job at its max duration (:never to disable). " +
	"Defaults to on-loss for instances, never for jobs and on-unreachable:15m for multi-node gangs. " +
	"To resume training where it stopped, see docs/users/restarts.md#resume-after-a-restart"

// noFaultPolicy overrides any on-gpu-fault policy that would be inherited from the template or the existing instance.
// With this value, the workspace or node decides what happens on a GPU fault.
const noFaultPolicy model.FaultPolicy = "node"

// addRestartFlag adds --restart. Its value is a comma-separated list of parts: at most one mode (never, on-loss,
// on-failure or always), plus any of on-unreachable, on-timeout and on-gpu-fault. Parts that are left out stay unset,
// so they come from the template or the existing instance. model.Instance.DescribeRestart prints the same syntax.
func addRestartFlag(c *cobra.Command, spec *model.Spec, policies *model.PolicyRequest) {
	c.Flags().Func("restart", restartHelp, func(text string) error {
		// The flag can be repeated, and the last mode given wins. Clear the previous mode so that setRestartPart
		// doesn't see a conflict, and restore it below if this value has no mode.
		earlier := policies.RestartPolicy
		policies.RestartPolicy = model.RestartRequest{}
		for part := range strings.SplitSeq(text, ",") {
			if advice := setRestartPart(strings.TrimSpace(part), spec, policies); advice != "" {
				return fmt.Errorf("invalid policy %q: %s", part, advice)
			}
		}

		// A plain "never" also turns off restarts after a timeout.
		if text == string(model.RestartNever) {
			policies.TimeoutRestarts = new(0)
		}
		if policies.RestartPolicy.Mode == "" {
			policies.RestartPolicy = earlier
		}

		implyFaultPolicy(spec, policies.RestartPolicy.Mode)
		return nil
	})
	cli.AllowRepeats(c.Flags(), "restart")
}

// implyFaultPolicy keeps the GPU fault policy consistent with the restart mode. With "never", it overrides an inherited
// on-gpu-fault policy, which would otherwise still restart the instance. With any other mode, it removes that override.
func implyFaultPolicy(spec *model.Spec, mode model.RestartMode) {
	switch {
	case mode == model.RestartNever && spec.OnFault == "":
		spec.OnFault = noFaultPolicy
	case mode != model.RestartNever && spec.OnFault == noFaultPolicy:
		spec.OnFault = ""
	}
}

// setRestartPart applies one comma-separated part of --restart, such as on-failure:3. If the part is invalid, it
// returns advice on what to write instead.
func setRestartPart(part string, spec *model.Spec, policies *model.PolicyRequest) (advice string) {
	word, value, hasValue := strings.Cut(part, ":")
	switch word {
	case model.RestartOnUnreachable:
		flag := quantity.NumberFlag(&policies.FailoverAfter, "seconds", "never")
		if err := flag.Set(value); err != nil {
			return "expected a duration or never, e.g. on-unreachable:15m"
		}
		return ""

	case model.RestartOnTimeout:
		limit, err := strconv.Atoi(value) // 0 for "never"
		if value != "never" && (err != nil || limit < 1) {
			return "expected a limit or never, e.g. on-timeout:5"
		}
		policies.TimeoutRestarts = &limit
		return ""

	case model.RestartOnGPUFault:
		switch value {
		case "":
			spec.OnFault = model.FaultEvict
		case "never":
			spec.OnFault = model.FaultExclude
		case "observe":
			spec.OnFault = model.FaultObserve
		default:
			return "expected on-gpu-fault or on-gpu-fault:never"
		}
		return ""
	}

	// Anything else has to be a restart mode, with an optional limit.
	mode := model.RestartMode(word)
	modes := []model.RestartMode{model.RestartNever, model.RestartOnLoss, model.RestartOnFailure, model.RestartAlways}
	if !slices.Contains(modes, mode) {
		return "expected never, on-loss, on-failure, always, on-timeout:N, on-unreachable:DURATION or on-gpu-fault"
	}
	if policies.RestartPolicy.Mode != "" && policies.RestartPolicy.Mode != mode {
		return "choose only one of never, on-loss, on-failure and always"
	}

	limit, err := strconv.Atoi(value) // 0 if there is no limit
	if hasValue && (err != nil || limit < 1 || mode == model.RestartNever) {
		return "expected a restart limit of at least 1, e.g. on-failure:3 (\"never\" takes no limit)"
	}
	policies.RestartPolicy = model.RestartRequest{Mode: mode, MaxRestarts: &limit}
	return ""
}
