package workload

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"berth/cmd/berth/quantity"
	"berth/model"
)

const restartHelp = "`when` to restart: never, on-loss (node reboot or drain), on-failure or always; :N limits the restarts, " +
	"e.g. on-failure:3. Add ,on-unreachable:15m or ,on-gpu-fault to move off a bad node or GPU, " +
	"or ,on-timeout:5 to requeue a job at its max duration (:never to disable). " +
	"Defaults to on-loss for instances, never for jobs and on-unreachable:15m for multi-node gangs"

// noFaultPolicy removes the fault policy of the template or the instance, so that the workspace or the node decides.
const noFaultPolicy model.FaultPolicy = "node"

// addRestartFlag adds --restart, whose value has the form of model.Instance.DescribeRestart. The parts that the value
// doesn't name stay unset, so that a template or the existing instance decides them.
func addRestartFlag(c *cobra.Command, spec *model.Spec, policies *model.PolicyRequest) {
	c.Flags().Func("restart", restartHelp, func(text string) error {
		earlier := policies.RestartPolicy // of an earlier --restart; the last mode counts
		policies.RestartPolicy = model.RestartRequest{}
		for part := range strings.SplitSeq(text, ",") {
			if advice := setRestartPart(strings.TrimSpace(part), spec, policies); advice != "" {
				return fmt.Errorf("invalid policy %q: %s", part, advice)
			}
		}

		if text == string(model.RestartNever) {
			policies.TimeoutRestarts = new(0)
		}
		if policies.RestartPolicy.Mode == "" {
			policies.RestartPolicy = earlier
		}

		implyFaultPolicy(spec, policies.RestartPolicy.Mode)
		return nil
	})
}

// implyFaultPolicy removes an inherited on-gpu-fault if the mode is "never", because the instance would still start again.
// If another mode has replaced "never", the policy is inherited again.
func implyFaultPolicy(spec *model.Spec, mode model.RestartMode) {
	switch {
	case mode == model.RestartNever && spec.OnFault == "":
		spec.OnFault = noFaultPolicy
	case mode != model.RestartNever && spec.OnFault == noFaultPolicy:
		spec.OnFault = ""
	}
}

// setRestartPart sets one part of --restart, such as on-failure:3. For an invalid part it returns what to write.
func setRestartPart(part string, spec *model.Spec, policies *model.PolicyRequest) (advice string) {
	word, value, hasValue := strings.Cut(part, ":")
	switch mode := model.RestartMode(word); {
	case word == model.RestartOnUnreachable:
		if quantity.NumberFlag(&policies.FailoverAfter, "seconds", "never").Set(value) != nil {
			return "expected a duration or never, e.g. on-unreachable:15m"
		}
	case word == model.RestartOnTimeout:
		limit, err := strconv.Atoi(value)
		if policies.TimeoutRestarts = &limit; value != "never" && (err != nil || limit < 1) {
			return "expected a limit or never, e.g. on-timeout:5"
		}
	case word == model.RestartOnGPUFault:
		policy, known := map[string]model.FaultPolicy{
			"":        model.FaultEvict,
			"never":   model.FaultExclude,
			"observe": model.FaultObserve,
		}[value]
		if spec.OnFault = policy; !known {
			return "expected on-gpu-fault or on-gpu-fault:never"
		}
	case !slices.Contains([]model.RestartMode{model.RestartNever, model.RestartOnLoss, model.RestartOnFailure, model.RestartAlways}, mode):
		return "expected never, on-loss, on-failure, always, on-timeout:N, on-unreachable:DURATION or on-gpu-fault"
	case policies.RestartPolicy.Mode != "" && policies.RestartPolicy.Mode != mode:
		return "choose only one of never, on-loss, on-failure and always"
	default:
		limit, err := strconv.Atoi(value)
		if hasValue && (err != nil || limit < 1 || mode == model.RestartNever) {
			return "expected a restart limit of at least 1, e.g. on-failure:3 (\"never\" takes no limit)"
		}
		policies.RestartPolicy = model.RestartRequest{Mode: mode, MaxRestarts: &limit}
	}
	return ""
}
