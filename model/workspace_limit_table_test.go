package model

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestLimitTags checks the tags from which all programs know a limit.
func TestLimitTags(t *testing.T) {
	table := reflect.TypeFor[LimitValues]()
	seen := map[string]bool{}
	for i, l := range Limits {
		f := table.Field(i)
		key, _, _ := strings.Cut(f.Tag.Get("cbor"), ",")
		for _, name := range []string{"name " + l.Name, "flag " + l.Flag, "title " + l.Title, "key " + key} {
			if seen[name] || strings.HasSuffix(name, " ") {
				t.Errorf("%s: %q is empty or taken", f.Name, name)
			}
			seen[name] = true
		}
		for _, tag := range []string{"json", "cbor"} {
			if !strings.HasSuffix(f.Tag.Get(tag), ",omitzero") {
				t.Errorf("%s: the tag %s needs omitzero, or null is written for a limit that doesn't exist", f.Name, tag)
			}
		}
		if l.Help == "" || l.least < 0 || l.least >= l.most || l.most > MaxMoney {
			t.Errorf("%s: no doc, or a wrong range: %+v", f.Name, l)
		}
		if l.Plan != "" && l.Plan.Validate("plan") != nil || !slices.Contains([]string{"", "runs", "gpus"}, l.Holds) ||
			!slices.Contains([]string{"", "admin"}, f.Tag.Get("who")) || !slices.Contains([]string{"", "workspace"}, f.Tag.Get("only")) ||
			!slices.Contains([]string{"", "true"}, f.Tag.Get("grants")) || l.IsGrant && (!l.IsForAdmins || l.IsForCluster) {
			t.Errorf("%s: a tag has an unknown value: %s", f.Name, f.Tag)
		}
	}
}

// An absent limit stays, null removes the limit, and a value must be in the range of the limit.
func TestChangeLimits(t *testing.T) {
	for _, l := range Limits {
		var limits LimitValues
		for _, c := range []struct {
			change Optional[int64]
			want   *int64
			valid  bool
		}{
			{Some(l.least), &l.least, true}, {Optional[int64]{}, &l.least, true}, {Some(l.least - 1), &l.least, false},
			{Some(l.most), &l.most, true}, {Some(l.most + 1), &l.most, false}, {Optional[int64]{Set: true}, nil, true},
		} {
			var change LimitChanges
			*LimitIn(&change, l) = c.change
			err := ChangeLimits(&limits, &change, "", nil)
			if diff := cmp.Diff(c.want, *LimitIn(&limits, l)); diff != "" || (err == nil) != c.valid {
				t.Errorf("%s, %+v: %v %s", l.Name, c.change, err, diff)
			}
		}
	}
}

// Messages take the noun from the unit, so a row that is copied for a new limit must not keep the old unit.
func TestLimitsHaveTheirUnits(t *testing.T) {
	for _, l := range Limits {
		want := strings.ToLower(l.Unit)
		if l.IsMoney() {
			want = "_micro_usd"
		}
		if want == "" || !strings.Contains(l.Name, want) {
			t.Errorf("limit %s has the unit %q", l.Name, l.Unit)
		}
	}
}
