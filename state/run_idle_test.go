package state

import "testing"

func TestIdleJobsAreAnnounced(t *testing.T) {
	w := newArrayWorld(t, "\nnotify all kind=idle by=ann", "array=0-1")
	w.start(0, 0)
	w.play(`create hung kind=job gpus=1 run=hung on=n1/GPU-1 by=ann
create timed kind=job gpus=1 idle=7200 run=timed on=n1/GPU-2 by=ann
create nb gpus=1 idle=0 run=nb on=n1/GPU-3 by=ann
report n1 run=hung:running run=timed:running run=nb:running
clock 30h`)
	charge := func(run, idle string, texts ...string) {
		t.Helper()
		w.want("charge "+run+" lived="+idle+" unused="+run+":"+idle, texts...)
	}
	const title = "job hung has idle GPUs"
	charge("timed", "3h")
	charge("nb", "3h")
	charge("hung", "1h59m")
	w.wantTitles()
	charge("hung", "2h", "GPUs have been idle for 2h in total, and no idle timeout is set. If the job is hung: berth stop hung")
	w.play("clock 24h")
	charge("hung", "25h59m")
	w.wantTitles(title)
	charge("hung", "26h")
	charge("<0>", "2h", "berth stop s_0")
	w.wantTitles(title, title, "array s has tasks with idle GPUs")
}

func TestIdleJobIsAnnouncedLongBeforeItsTimeout(t *testing.T) {
	w := newArrayWorld(t, "\nnotify all kind=idle by=ann", "array=0-1")
	w.play(`create hung kind=job gpus=1 idle=43200 run=hung on=n1/GPU-1 by=ann
report n1 run=hung:running
clock 2h`)

	w.want("charge hung lived=2h unused=hung:2h", "idle for 2h in total, and the job will be stopped after 12h without any activity")
	w.wantTitles("job hung has idle GPUs")
}
