package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"berth/model"
)

// These warning codes appear in the effects table, as the cause or the effect of another warning.
const (
	codeNoLeader        = "no_leader"
	codeNodeSilent      = "node_silent"
	codeStartsFail      = "starts_fail"
	codeDeviceReleasing = "device_releasing"
	codeLeaseOverdue    = "lease_overdue"
)

// effects maps a warning's code to the warnings that are just consequences of it, written as "code" or "code/reason".
// A warning about a node hides its consequences on that node only. Any other warning hides them on all nodes.
var effects = map[string][]string{
	codeNoLeader:            {"server_without_leader", "reports_fail", codeLeaseOverdue, codeDeviceReleasing},
	"node_unreachable":      {codeStartsFail, codeDeviceReleasing},
	"server_silent":         {codeNodeSilent, "server_without_leader"},
	"server_without_leader": {"reports_fail", "server_behind"},
	"node_not_ready":        {"driver_silent"},
	"disk_full":             {"node_check/disk-data"},
	"weak_isolation":        {"node_check/runc-cves", "node_check/containerd-cves"},
}

// severities lists the valid severities, most severe first.
var severities = []model.Severity{model.SeverityError, model.SeverityWarning, model.SeverityInfo}

// Arrange drops warnings whose cause is also in the list, and sorts the rest by severity. Within a severity,
// cluster-wide warnings come first, and the others are sorted by node name.
func Arrange(warnings []model.StatusWarning) []model.StatusWarning {
	// Fill in Nodes for the warnings about a node, and collect the effects to hide. An empty node means all nodes.
	type effect struct{ node, code string }
	hidden := map[effect]bool{}
	for i := range warnings {
		w := &warnings[i]
		if w.Kind == "node" && w.Name != "" {
			w.Nodes = []string{w.Name}
		}
		for _, code := range effects[w.Code] {
			hidden[effect{firstNode(w), code}] = true
		}
	}

	warnings = slices.DeleteFunc(warnings, func(w model.StatusWarning) bool {
		node := firstNode(&w)
		hiddenEverywhere := hidden[effect{"", w.Code}]
		hiddenOnNode := hidden[effect{node, w.Code}] || hidden[effect{node, w.Code + "/" + w.Reason}]
		return hiddenEverywhere || hiddenOnNode
	})

	slices.SortStableFunc(warnings, func(a, b model.StatusWarning) int {
		return cmp.Or(
			cmp.Compare(slices.Index(severities, a.Severity), slices.Index(severities, b.Severity)),
			cmp.Compare(sortPriority(&a), sortPriority(&b)),
			cmp.Compare(firstNode(&a), firstNode(&b)),
		)
	})
	return warnings
}

// sortPriority orders warnings of the same severity. Lower values come first.
func sortPriority(w *model.StatusWarning) int {
	switch {
	case w.Kind == "cluster" && w.Code == codeNoLeader:
		return 0
	case w.Kind == "cluster":
		return 1
	}
	return 2
}

func firstNode(w *model.StatusWarning) string {
	if len(w.Nodes) == 0 {
		return ""
	}
	return w.Nodes[0]
}

const (
	minGroup      = 3 // the fewest objects with the same problem that form a group
	maxGroupNames = 8 // a group's message names at most this many objects
)

// Group merges warnings with the same severity, code and reason into one, if they affect at least three objects.
// The merged warning names the objects and quotes the first one's message. warnings must come from Arrange.
func Group(warnings []model.StatusWarning) []model.StatusWarning {
	type key struct {
		severity           model.Severity
		kind, code, reason string
	}

	keyOf := func(w *model.StatusWarning) key { return key{w.Severity, w.Kind, w.Code, w.Reason} }

	// Collect the names of the objects that have each problem.
	names := map[key][]string{}
	for i := range warnings {
		w := &warnings[i]
		name := cmp.Or(firstNode(w), w.Name)
		if w.Code == "" || name == "" {
			continue
		}

		k := keyOf(w)
		if !slices.Contains(names[k], name) {
			names[k] = append(names[k], name)
		}
	}

	// Turn the first warning of each group into its summary, and drop the others.
	grouped := []model.StatusWarning{}
	shown := map[key]bool{}
	for _, w := range warnings {
		k := keyOf(&w)
		affected := names[k]
		if len(affected) < minGroup {
			grouped = append(grouped, w)
			continue
		}

		if shown[k] {
			continue
		}
		shown[k] = true

		noun := w.Kind
		if len(w.Nodes) > 0 {
			noun = "node"
			w.Nodes = affected
		}
		w.Text = w.Prefix("%d %ss (%s), e.g. ", len(affected), noun, namesText(affected))
		grouped = append(grouped, w)
	}
	return grouped
}

func namesText(names []string) string {
	if len(names) <= maxGroupNames {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more; see berth status --all",
		strings.Join(names[:maxGroupNames], ", "), len(names)-maxGroupNames)
}
