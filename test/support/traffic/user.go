package traffic

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"time"

	"berth/api/client"
	"berth/model"
	"berth/test/support/policyapi"
)

// user is one simulated client. It sends random requests to random servers, and records the outcomes in the history
// for the linearizability check. It finishes every operation that it starts, even after its context is done, because
// the check can't use an operation with an unknown outcome.
//
// A register is a workspace whose description the user writes and reads. A slot is one of the few concurrent runs
// (sessions in the policy API) that the workspace "slots" allows.
type user struct {
	*Traffic
	number int // identifies the client in the history
	random *mathrand.Rand
	writes int // number of register writes so far, which makes each value unique

	// unanswered counts the attempts that got no answer.
	unanswered int
	// doubtful holds the slot requests that were denied on a retry, although the earlier, unanswered attempt may still
	// succeed. It maps each request's unique user name to its start time. See freeLateSlots.
	doubtful map[string]int64
}

func (tr *Traffic) user(number int) *user {
	return &user{
		Traffic:  tr,
		number:   number,
		random:   mathrand.New(mathrand.NewPCG(tr.seed, uint64(number)+1)),
		doubtful: map[string]int64{},
	}
}

// work performs random operations until ctx is done.
func (u *user) work(ctx context.Context) {
	for ctx.Err() == nil {
		switch u.random.IntN(6) {
		case 0:
			u.write()
		case 1, 2:
			u.read()
		case 3, 4:
			u.useSlot()
		case 5:
			u.spend()
		}
		time.Sleep(pause)
	}
	u.freeLateSlots()
}

// write writes a unique value to a random register.
func (u *user) write() {
	name := registers[u.random.IntN(len(registers))]
	u.writes++
	text := fmt.Sprintf("%d.%d", u.number, u.writes)

	called := u.history.now()
	_, err := retry(u, func(ctx context.Context, server Server) (*model.Workspace, error) {
		return server.Client().Workspaces.Update(ctx, name, model.UpdateWorkspaceRequest{Description: &text}, 0)
	})
	if err != nil {
		u.t.Errorf("write %s: %v", name, err)
		return
	}
	u.history.add(name, u.number, called, write(text), nil)
}

// read reads all registers. It makes only one attempt, because a failed read has no effect to record.
func (u *user) read() {
	ctx, cancel := context.WithTimeout(context.Background(), attemptTimeout)
	defer cancel()

	called := u.history.now()
	page, err := u.anyServer().Client().Workspaces.List(ctx, client.ListOptions{Consistency: "consistent"})
	if err != nil {
		u.failUnlessUnanswered("read", err)
		return
	}

	for _, w := range page.Items {
		if slices.Contains(registers, w.Slug) {
			u.history.add(w.Slug, u.number, called, nil, model.TextOf(w.Description))
		}
	}
}

// useSlot tries to take a slot by starting a run. If that succeeds, it holds the slot briefly and gives it back.
func (u *user) useSlot() {
	u.freeLateSlots()

	called := u.history.now()
	unansweredBefore := u.unanswered
	name := fmt.Sprintf("user-%d-at-%d", u.number, called)
	run, denial := u.startRun("slots", name)
	if denial == model.CodeConcurrency {
		u.history.add("slots", u.number, called, take, false)
		if u.unanswered > unansweredBefore {
			u.doubtful[name] = called // an earlier attempt may still get the slot
		}
		return
	}
	if denial != "" {
		u.t.Errorf("take a slot: %s", denial)
		return
	}

	u.history.add("slots", u.number, called, take, true)
	time.Sleep(pause)
	u.freeSlot(run)
}

// freeSlot gives a slot back by ending the run that holds it.
func (u *user) freeSlot(run string) {
	called := u.history.now()
	u.endRun(run)
	u.history.add("slots", u.number, called, give, nil)
}

// freeLateSlots frees the slots that were granted after the user had seen a denial. Servers don't store a denial under
// its idempotency key, so an earlier attempt that a paused server delayed can succeed after the retry was denied.
func (u *user) freeLateSlots() {
	if len(u.doubtful) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), attemptTimeout)
	defer cancel()

	page, err := u.anyServer().Client().Runs.List(ctx, client.ListOptions{
		Workspace:   "slots",
		Phase:       string(model.PhaseRunning),
		Consistency: "consistent",
	})
	if err != nil {
		u.failUnlessUnanswered("list runs", err)
		return
	}

	for _, run := range page.Items {
		if called, ok := u.doubtful[run.User]; ok {
			delete(u.doubtful, run.User)
			u.history.add("slots", u.number, called, take, true)
			u.history.countRefusal("denied, and given later")
			u.freeSlot(run.ID)
		}
	}

	// Stop looking for requests that are too old to still succeed.
	for name, called := range u.doubtful {
		age := time.Duration(u.history.now() - called)
		if age > retryTimeout {
			delete(u.doubtful, name)
		}
	}
}

// spend starts a run with one paid step in the "money" workspace, and then checks that no budget is exceeded.
func (u *user) spend() {
	run, denial := u.startRun("money", "")
	switch denial {
	case "":
		defer u.endRun(run)
		u.useStep(run)
	case model.CodeWorkspaceBudget:
		// Running out of money is expected.
	default:
		u.t.Errorf("start a run that spends money: %s", denial)
	}

	ctx, cancel := context.WithTimeout(context.Background(), attemptTimeout)
	defer cancel()

	usage, err := u.anyServer().Client().WorkspaceUsage(ctx, "money")
	if err != nil {
		u.failUnlessUnanswered("read what was spent", err)
		return
	}

	for _, b := range usage.Budgets {
		if b.Limit != nil && b.Spent+b.Reserved > *b.Limit {
			u.t.Errorf("budget %s: %d spent and %d reserved of %d", b.Budget, b.Spent, b.Reserved, *b.Limit)
		}
	}
}

// startRun asks the policy API to start a run for userName, retrying until a server admits or denies it. It returns
// either the run's ID or the reason for the denial.
func (u *user) startRun(workspace, userName string) (run string, denial model.Code) {
	key := rand.Text()
	r, err := retry(u, func(ctx context.Context, server Server) (*policyapi.Response, error) {
		return server.PolicyClient().StartRun(ctx, userName, "Idempotency-Key", key, "X-Berth-Workspace", workspace)
	})
	if err != nil {
		u.t.Errorf("start a run in %s: %v", workspace, err)
		return "", model.CodeOf(err)
	}
	if r.Decision.Outcome == "DENY" {
		u.history.countRefusal(string(r.Decision.Reason))
		return "", r.Decision.Reason
	}

	u.history.addAdmittedRun(r.ID)
	return r.ID, ""
}

// useStep starts a step (a paid call within a run) and reports its cost, unless the budget denies the step.
func (u *user) useStep(run string) {
	key := rand.Text()
	step, err := retry(u, func(ctx context.Context, server Server) (*policyapi.Response, error) {
		return server.PolicyClient().StartStep(ctx, run, stepEstimate, "Idempotency-Key", key)
	})
	if err != nil {
		u.t.Errorf("start a step of run %s: %v", run, err)
		return
	}
	if step.Decision.Outcome == "DENY" {
		u.history.countRefusal(string(step.Decision.Reason))
		return
	}

	time.Sleep(pause)

	const cost = stepEstimate / 1000.0 // the actual cost in USD, far below the estimate that was reserved
	key = rand.Text()
	_, err = retry(u, func(ctx context.Context, server Server) (*policyapi.Response, error) {
		return server.PolicyClient().EndStep(ctx, run, step.ID, cost, "Idempotency-Key", key)
	})
	if err != nil {
		u.t.Errorf("end step %s of run %s: %v", step.ID, run, err)
	}
}

// endRun reports that an external run has completed.
func (u *user) endRun(run string) {
	_, err := retry(u, func(ctx context.Context, server Server) (*policyapi.Response, error) {
		return server.PolicyClient().EndRun(ctx, run)
	})
	if err != nil {
		u.t.Errorf("end run %s: %v", run, err)
	}
}

func (u *user) anyServer() Server {
	return u.servers[u.random.IntN(len(u.servers))]
}

// retryTimeout is how long a write is retried before the test fails.
const retryTimeout = 2 * time.Minute

// retry sends a write to randomly chosen servers until one returns its outcome. An idempotency key ensures that the
// write happens only once.
func retry[T any](u *user, do func(context.Context, Server) (T, error)) (T, error) {
	keyed := client.WithIdempotencyKey(context.Background(), rand.Text())
	deadline := time.Now().Add(retryTimeout)
	for {
		ctx, cancel := context.WithTimeout(keyed, attemptTimeout)
		out, err := do(ctx, u.anyServer())
		cancel()
		if err == nil || !isUnanswered(err) || time.Now().After(deadline) {
			return out, err
		}

		u.unanswered++
		u.history.countRetry()
		time.Sleep(pause)
	}
}

// isUnanswered reports whether err leaves the outcome of a request unknown.
func isUnanswered(err error) bool {
	var apiErr *model.Error
	return !errors.As(err, &apiErr) || apiErr.Code == model.CodeUnavailable
}

// failUnlessUnanswered fails the test, unless err only means that the request got no answer.
func (u *user) failUnlessUnanswered(what string, err error) {
	if !isUnanswered(err) {
		u.t.Errorf("%s: %v", what, err)
	}
}

// useGPUs keeps creating and deleting GPU instances until ctx is done. Over time it creates more instances than there
// are GPUs, so GPUs have to be reused.
func (tr *Traffic) useGPUs(ctx context.Context) {
	const maxLive = 3

	u := tr.user(clients) // the other users are numbered 0 to clients-1
	var live []string
	for n := 0; ctx.Err() == nil; n++ {
		created, err := retry(u, func(ctx context.Context, server Server) (*model.Instance, error) {
			return server.Client().Instances.Create(ctx, model.CreateInstanceRequest{
				Name:     fmt.Sprintf("gpu-%d", n),
				Template: model.TemplateChoice{Name: "demo"},
				Resources: model.ResourceRequest{
					GPUCount:   new(1),
					CPUMilli:   new(int64(100)),
					MemoryMiB:  new(int64(64)),
					StorageMiB: new(int64(16)),
				},
			})
		})
		if err != nil {
			tr.t.Errorf("create an instance: %v", err)
			return
		}
		live = append(live, created.ID)

		if len(live) > maxLive {
			_, err := retry(u, func(ctx context.Context, server Server) (*model.Instance, error) {
				return server.Client().DeleteInstance(ctx, live[0])
			})
			if err != nil {
				tr.t.Errorf("delete an instance: %v", err)
			}
			live = live[1:]
		}

		select {
		case <-ctx.Done():
		case <-time.After(20 * pause):
		}
	}
}
