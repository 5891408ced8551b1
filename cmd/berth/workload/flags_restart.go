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

const restartHelp = "`when` to start again: never, on-loss (reboot or drain of the node), on-failure or always, with :N at most N times, " +
	"as in on-failure:3. After commas: on-unreachable:15m leaves a node that is unreachable for this time, and on-gpu-fault leaves " +
	"a broken GPU; :never turns each off. Default: on-loss; for jobs never; for gangs on-unreachable:15m"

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
				return fmt.Errorf("%q is invalid: %s", part, advice)
			}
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
			return "use a time, as in on-unreachable:15m, or on-unreachable:never"
		}
	case word == model.RestartOnGPUFault:
		policy, isKnown := map[string]model.FaultPolicy{"": model.FaultEvict, "never": model.FaultExclude, "observe": model.FaultObserve}[value]
		if spec.OnFault = policy; !isKnown {
			return "use on-gpu-fault, or on-gpu-fault:never"
		}
	case !slices.Contains([]model.RestartMode{model.RestartNever, model.RestartOnLoss, model.RestartOnFailure, model.RestartAlways}, mode):
		return "use never, on-loss, on-failure or always, such as on-failure:3, or on-unreachable:TIME, or on-gpu-fault"
	case policies.RestartPolicy.Mode != "" && policies.RestartPolicy.Mode != mode:
		return "name only one of never, on-loss, on-failure and always; each includes those before it"
	default:
		limit, err := strconv.Atoi(value)
		if hasValue && (err != nil || limit < 1 || mode == model.RestartNever) {
			return "the number of restarts is 1 or more, as in on-failure:3; for no restart, use never"
		}
		policies.RestartPolicy = model.RestartRequest{Mode: mode, MaxRestarts: &limit}
	}
	return ""
}
