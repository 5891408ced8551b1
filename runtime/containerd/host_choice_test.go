package containerd

import (
	"strings"
	"testing"
)

// TestChoiceIsFinal checks that an error names the setting that contradicts the choice.
func TestChoiceIsFinal(t *testing.T) {
	choice := &Choice{Address: "/run/a.sock", CgroupParent: DefaultCgroupParent, Namespace: "lab"}
	for name, c := range map[string]struct {
		choice *Choice
		want   Choice
		err    string // part of the error; empty: none
	}{
		"nothing set":       {choice, Choice{}, ""},
		"defaults":          {choice, Choice{CgroupParent: DefaultCgroupParent, Namespace: DefaultNamespace}, ""},
		"the same":          {choice, Choice{Address: "/run/a.sock", Namespace: "lab"}, ""},
		"another socket":    {choice, Choice{Address: "/run/b.sock"}, "containerd.address"},
		"other cgroups":     {choice, Choice{CgroupParent: "/other"}, "containerd.cgroup_parent"},
		"another namespace": {choice, Choice{Namespace: "shop"}, "containerd.namespace"},
		"a choice from before namespaces could be set": {&Choice{CgroupParent: DefaultCgroupParent}, Choice{Namespace: "lab"}, "containerd.namespace"},
	} {
		err := c.choice.checkSettings(c.want, "/data")
		if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%s: %v, want %q", name, err, c.err)
		}
	}
}
