package state

import (
	"testing"

	"berth/model"
)

// A removal decodes few ended jobs. These must include the jobs of colleagues that the user has left something in.
func TestRemovalReachesEndedJobs(t *testing.T) {
	w := newArrayWorld(t, "\nrole w0 ann admin", "array=0")
	for _, name := range []string{"visited", "opened", "deleted"} {
		w.endJob(name, "by=bob")
	}
	ann := Caller{Role: model.RoleMember, Principal: "ann"}
	for _, cmd := range []Command{
		&UpdateInstance{ID: "visited", WebUsers: &[]string{"ann"}},
		&UpdateInstance{ID: "opened", Spec: model.Spec{WebAccess: model.WebPublic}},
	} {
		if res := w.apply(cmd, ann); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	w.play("start deleted run=again on=n1 by=ann\nreport n1 run=again:running\ndelete deleted by=bob")
	w.want("remove-member w0 ann", "] ok")
	v := w.store.View()
	expectEqual(t, "visitors", len(v.Instance("visited").WebUsers), 0)
	expectEqual(t, "page", v.Instance("opened").Spec.WebAccess, model.WebOwner)
	expectEqual(t, "the stopping run has lost its user", v.Run("again").IsUserRemoved, true)
}
