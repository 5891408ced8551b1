package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
)

// Money answers questions about prices, budgets, costs and leases, for one View and one point in time.
type Money struct {
	View
	*billing.Books
	at time.Time
}

// Money returns the billing data at the time "now", or at the time of the last entry if that is later.
func (v View) Money(now time.Time) Money {
	at := effectiveTime(v, now)
	return Money{v, billing.Read(v, at), at}
}

// effectiveTime returns the time that the next entry would have.
func effectiveTime(v View, now time.Time) time.Time {
	if at := v.At(); at.After(now) {
		return at
	}
	return now.UTC()
}

// NodePrice returns the sum of the hourly prices of some devices of a node, of all cores and of the whole
// memory of the node, in micro-USD.
func (m Money) NodePrice(n *model.Node, devices []*gpu.Device) int64 {
	quote := billing.Quote{}
	for _, d := range devices {
		quote.AddGPU(m, d, gpu.MilliPerDevice)
	}
	quote.AddHost(m, n.ID, &model.Resources{CPUMilli: n.Facts.CPUMilli, MemoryMiB: n.Facts.MemoryMiB})
	return quote.Rate
}

// PriceOf returns what an active run costs, and for how long the budgets pay; nil: the run isn't active, or it is free
// and there is no warning about that (limitGap).
func (m Money) PriceOf(run *model.Run, by Caller) *model.RunPrice {
	gap := m.limitGap(run)
	if !run.Phase.IsActive() || run.Rate == 0 && gap == "" {
		return nil
	}
	p := m.priceOf(run.Workspace, run.Rate, m.ShortfallsOf(run.ID), by)
	p.Note = cmp.Or(gap, m.brokenNote(run))
	return p
}

// brokenNote says why an active run is free; empty: all its GPUs work, or the run accepts the fault.
func (m Money) brokenNote(run *model.Run) string {
	if d := UnchargedGPU(m.View, run); d != nil {
		return "not charged: " + describeFault(m, d)
	}
	return ""
}

// UnchargedGPU returns the broken GPU because of which the time of an active run isn't charged; nil: the time is charged.
func UnchargedGPU(v View, run *model.Run) *gpu.Device {
	if paysForBrokenGPU(v, run) {
		return nil
	}
	return brokenGPUOf(v, run)
}

// paysForBrokenGPU reports whether a run has a broken GPU, and is charged because the run accepts the fault.
func paysForBrokenGPU(in memdb.Reader, run *model.Run) bool {
	d, node := brokenGPUOf(in, run), nodes.Get(in, "id", run.Node)
	return d != nil && !d.IsLost() && node != nil && node.Facts.OnFault.AcceptsFaults(run.Spec.OnFault)
}

// PriceAt returns what a run would cost at a suggested place, and for how long the budgets would
// pay; nil: the run would cost nothing. A run without a workspace has no budgets.
func (m Money) PriceAt(run *model.Run, s *Suggestion, by Caller) *model.RunPrice {
	rate := quoteFor(m, &run.Resources, s).Rate
	switch {
	case rate == 0:
		return nil
	case run.Workspace == "":
		return &model.RunPrice{Rate: rate}
	}
	return m.priceOf(run.Workspace, rate, m.ShortfallsWith(run.Workspace, run.User, billing.NewDemand(rate, run.Spec.MaxDuration)), by)
}

func (m Money) priceOf(workspace string, rate int64, short []billing.Shortfall, by Caller) *model.RunPrice {
	p := &model.RunPrice{Rate: rate}
	if len(short) > 0 {
		p.PaidUntil, p.Budget, p.Fix = short[0].EndsAt, short[0].Title, m.adviseRaise(m.Workspace(workspace), rate, short, by)
	}
	return p
}

// BudgetWarning returns when a budget ends an active run, and what a caller can do about the end; nil: the budgets pay.
// The time is a forecast until the renewal of the lease is denied.
func (m Money) BudgetWarning(run *model.Run, by Caller) *model.Warning {
	short, denial := m.ShortfallsOf(run.ID), run.Warnings.Of(model.ReasonAnyBudget)
	switch {
	case len(short) == 0 && denial != nil:
		return new(*denial)
	case len(short) == 0:
		return nil
	}
	w := &model.Warning{Reason: string(short[0].Code), EndsAt: short[0].EndsAt, Message: short[0].Title + " is used up at about that time",
		Fix: m.adviseRaise(m.Workspace(run.Workspace), run.Rate, short, by)}
	if denial != nil {
		w.EndsAt, w.Message = denial.EndsAt, short[0].Title+" is used up then"
	}
	w.Message += describeGrace(stopGrace(run))
	return w
}

// adviseRaise returns a command line that raises the budgets that will end a run. short has these budgets, the earliest
// first, and rate is the rate of the run. If the caller may not run the command, the text says whom to ask.
func (m Money) adviseRaise(w *model.Workspace, rate int64, short []billing.Shortfall, by Caller) string {
	const usd = 1_000_000
	var ofArray, ofWorkspace, ofCluster string
	needsClusterAdmin := false
	for _, s := range short {
		amount := min((max(s.Needed, s.Limit)+rate/60)/usd+1, model.MaxMoney/usd) * usd // with the shortest lease as a margin
		if s.Array != nil {
			ofArray = "berth set " + s.Array.Name + " --budget " + formatAmount(amount)
			continue
		}
		if s.Kind == billing.SpendingLimit && s.EndsAt.Sub(short[0].EndsAt) > 24*time.Hour {
			continue
		}
		l := model.Limits[slices.IndexFunc(model.Limits, func(l *model.Limit) bool { return l.Flag == s.Flag })]
		switch ceiling := *model.LimitIn(&w.Limits.Ceilings, l); {
		case by.isClusterAdmin():
		case s.Level == billing.ClusterLevel || l.IsForAdmins || ceiling != nil && *ceiling < min(amount, s.Limit+rate):
			needsClusterAdmin = true
		case ceiling != nil:
			amount = min(amount, *ceiling)
		}
		if flag := " --" + l.Flag + " " + formatAmount(amount); s.Level == billing.ClusterLevel {
			ofCluster = "berth cluster set" + flag
		} else {
			ofWorkspace = cmp.Or(ofWorkspace, "berth workspace set "+w.Slug) + flag
		}
	}
	command := strings.Join(slices.DeleteFunc([]string{ofArray, ofWorkspace, ofCluster}, func(c string) bool { return c == "" }), " && ")
	switch {
	case needsClusterAdmin:
		return "ask a cluster admin to run " + command
	case command == ofArray || roleOf(m, by, w.ID).IsManager():
		return command
	}
	return "ask " + cmp.Or(m.nameManagers(w.ID), "a cluster admin") + " to run " + command
}

// formatAmount returns micro-USD as the value of a flag.
func formatAmount(micro int64) string {
	return strings.TrimSuffix(strings.TrimSuffix(model.FormatUSD(micro), " USD"), ".00")
}

// nameManagers returns up to three owners or admins of a workspace, such as "anna or bob".
func (m Money) nameManagers(workspace string) string {
	var names []string
	for member := range m.Members(workspace) {
		if member.Role.IsManager() && len(names) < 3 {
			names = append(names, member.User)
		}
	}
	return strings.Join(names, " or ")
}

// limitGap returns why a price or a budget has no effect on an active run, though it was set;
// empty: there is no such reason.
func (m Money) limitGap(run *model.Run) string {
	if !run.Phase.IsActive() || run.Kind == model.KindExternal {
		return ""
	}
	hasBudget := m.HasBudget(run.Workspace, run.User)
	meter, node := m.Meter(run.ID), m.Node(run.Node)
	now := quoteFor(m, &run.Resources, &Suggestion{Node: run.Node, Devices: run.Devices})
	withoutGPUs := quoteFor(m, &run.Resources, &Suggestion{Node: run.Node})
	switch {
	case run.Rate == 0 && now.Rate > 0 && hasBudget:
		return "started before the price was set: free until the next start, and no budget ends it"
	case run.Rate == 0 && now.Rate > 0:
		return "started before the price was set: free until the next start"
	case run.Rate == withoutGPUs.Rate && run.Rate < now.Rate:
		return "started before the price of the GPUs was set: they are free until the next start"
	case run.Rate > 0 && hasBudget && meter != nil && !meter.DeadlineConfirmed && node != nil && !node.Reachable:
		return fmt.Sprintf("node %s was unreachable when the budget was set: the run may go on there after the money is used up", node.Name)
	case run.Rate == 0 && now.UnpricedType != "" && hasBudget:
		return fmt.Sprintf("GPU type %s has no price, so no budget ends the run: berth price set gpu %s AMOUNT, then restart the instance",
			now.UnpricedType, model.ShellWord(now.UnpricedType))
	}
	return ""
}

// maxGapNames limits the names in one warning.
const maxGapNames = 5

// LimitGaps returns warnings about the active runs of a workspace on which a price or a budget has
// no effect. Each warning names the instances with the same reason.
func (m Money) LimitGaps(workspace string) (warnings []string) {
	var reasons []string
	names := map[string][]string{} // by reason
	for r := range m.ActiveRuns(workspace) {
		gap := m.limitGap(r)
		if gap == "" {
			continue
		}
		if names[gap] == nil {
			reasons = append(reasons, gap)
		}
		names[gap] = append(names[gap], instanceName(m, r))
	}
	for _, reason := range reasons {
		list := names[reason]
		if more := len(list) - maxGapNames; more > 0 {
			list = append(list[:maxGapNames], fmt.Sprintf("%d more", more))
		}
		warnings = append(warnings, strings.Join(list, ", ")+": "+reason)
	}
	return warnings
}

// WorkspaceUsage returns what a workspace has used of each limit, nil for an unknown workspace.
func (m Money) WorkspaceUsage(id string) *model.WorkspaceUsage {
	w := m.Workspace(id)
	if w == nil {
		return nil
	}
	a, month := m.Account(id), model.Month(m.at)
	u := &model.WorkspaceUsage{Workspace: id, Slug: w.Slug, At: m.at, Spent: a.Spent, Reserved: a.Reserved,
		Concurrency: m.concurrencyUsage(w), DeniedToday: m.Denials(id, model.DayOf(m.at)), Budgets: m.BudgetUsages(w),
		MonthlyRuns: model.MonthlyUsage{Month: month, Limit: monthlyLimit(w), ResetsAt: monthEnd(m.at),
			Runs: m.MonthlyRuns(id)}}
	if m.HasBudget(id, "") && !billing.HasPrices(m) {
		u.Warnings = []string{fmt.Sprintf(
			"budget_never_binds: workspace %s has a budget, but nothing has a price above 0, so that only external runs can reach it (berth price set gpu TYPE AMOUNT)", w.Slug)}
	}
	u.Warnings = append(u.Warnings, m.LimitGaps(id)...)
	switch {
	case m.Cluster().KillSwitch:
		u.KillSwitch = "cluster"
	case w.KillSwitch:
		u.KillSwitch = "workspace"
	}
	return u
}

func (m Money) concurrencyUsage(w *model.Workspace) model.ConcurrencyUsage {
	u := model.ConcurrencyUsage{Limit: w.Limits.MaxConcurrentRuns, Waiting: int(runCountOf(m, w.ID, RunsWaiting)),
		Holders: []model.ConcurrencyHolder{}}
	for r := range m.ActiveRuns(w.ID) {
		h := model.ConcurrencyHolder{Run: r.ID, Instance: r.Instance, User: r.User, Kind: r.Kind, Phase: r.Phase,
			Node: r.Node, Since: r.Times.Assigned, Rate: r.Rate}
		if inst := m.Instance(r.Instance); inst != nil {
			h.Name = inst.Name
		}
		if r.Kind == model.KindExternal {
			h.Since = r.Times.Running
		}
		if meter := m.Meter(r.ID); meter != nil && meter.Lease.IsDeadline {
			h.PaidUntil = meter.Lease.PaidUntil
		}
		u.Holders = append(u.Holders, h)
	}
	u.Active = len(u.Holders)
	return u
}

// MonthlyRuns returns the number of runs of a workspace that were first placed this month.
func (m Money) MonthlyRuns(workspace string) int64 {
	return monthlyRuns(m, workspace, "", model.Month(m.at))
}

// Denials returns how often admission has refused a start in a workspace on a day; 0: on all days.
func (m Money) Denials(workspace string, day model.Day) map[model.Code]int64 {
	all := map[model.Code]int64{}
	for d := range denials.Scan(m, "id", workspace) {
		if day == 0 || d.Day == day {
			all[d.Code] += d.Count
		}
	}
	return all
}

// WithSpending returns a workspace as the API shows it: with the money that counts for the
// spending limit, and with the GPUs that count for guarantees.
func (m Money) WithSpending(w *model.Workspace) *model.Workspace {
	n := *w
	n.GuaranteeUsage = GuaranteeUsageOf(m, w)
	if limit := w.Limits.SpendingLimit; limit != nil {
		a := m.Account(w.ID)
		n.Limits.Spending = &model.SpendingLimit{Amount: *limit, Generation: w.Generation, Accrued: a.GenerationSpent, Reserved: a.GenerationReserved}
	}
	return &n
}

// Spending returns the costs of some workspaces with their forecast, as a user sees them. queue has the waiting runs of
// all workspaces.
func (m Money) Spending(workspaces []*model.Workspace, user string, queue []*model.QueueEntry) *model.Spending {
	var expenses []billing.Expense
	for meter := range billing.Meters.All(m) {
		if run := m.Run(meter.Run); run.Rate > 0 && UnchargedGPU(m.View, run) == nil {
			_, rate := estimateLifetime(m.View, meter, m.at)
			e := m.expenseOf(run, run.Rate, m.at)
			e.IsCharging = rate > 0
			expenses = append(expenses, e)
		}
	}
	for _, e := range queue {
		if run := m.Run(e.Run); run != nil && !e.StartsAt.IsZero() {
			quote := quoteFor(m, &run.Resources, &Suggestion{Node: e.Node, Devices: e.Devices})
			expenses = append(expenses, m.expenseOf(run, quote.Rate, e.StartsAt))
		}
	}
	return m.Forecast(expenses).Spending(workspaces, user)
}

// expenseOf returns what a run will cost from a time on, until its earliest known end. A run without a process starts at that time.
func (m Money) expenseOf(run *model.Run, rate int64, from time.Time) billing.Expense {
	e, n := billing.Expense{Workspace: run.Workspace, User: run.User, Rate: rate, From: from, Until: from}, *run
	if n.Times.Running.IsZero() {
		n.Times, n.ExpiresAt = model.RunTimes{Running: from}, time.Time{}
	}
	n.Warnings = n.Warnings.Without(model.ReasonAnyBudget) // the forecast finds the end of a budget by itself
	if inst := m.Instance(run.Instance); inst != nil && run.Desired == model.RunDesiredRunning {
		e.Until, _ = inst.EarliestEnd(&n)
	}
	return e
}

// LeaseGauges count the leases of active runs.
type LeaseGauges struct {
	Hard, Soft int // number of leases at whose end the node stops the run, and of all other leases
	// Overdue counts the hard leases of which more than half the duration has passed. A lease is normally renewed after
	// a quarter of its duration (docs/domain.md), so these leases have missed a renewal.
	Overdue     int
	OverdueLeft time.Duration  // of the overdue lease that ends first
	Warnings    map[string]int // on active runs, by reason
}

// LeaseGauges returns the gauges of all leases, by the cluster's clock.
func (m Money) LeaseGauges() (g LeaseGauges) {
	g.Warnings = map[string]int{}
	for meter := range billing.Meters.All(m) {
		for _, w := range m.Run(meter.Run).Warnings {
			g.Warnings[w.Reason]++
		}
		left := meter.Lease.PaidUntil.Sub(m.at)
		switch {
		case meter.Node == "": // an external run, whose lease isn't in the meter
		case !meter.Lease.IsDeadline:
			g.Soft++
		case 2*left.Milliseconds() >= meter.Lease.GrantedMS:
			g.Hard++
		default:
			g.Hard++
			if g.Overdue == 0 || left < g.OverdueLeft {
				g.OverdueLeft = left
			}
			g.Overdue++
		}
	}
	return g
}

// books returns the budgets and money totals that this entry reads and changes. flushBooks writes the changes.
func (t *entryTx) books() *billing.Books {
	if t.openBooks == nil {
		t.openBooks = billing.Open(t.view(), t, t.at, t.index)
	}
	return t.openBooks
}

// claimBooks is like books, but limits the caller's use of shared budgets for an external run (billing.Claim).
func (t *entryTx) claimBooks(run *model.Run) *billing.Books {
	b := t.books()
	b.SetClaim(t.claimOf(run))
	return b
}

// flushBooks writes the totals that the entry has changed so far.
func (t *entryTx) flushBooks() {
	if t.openBooks != nil {
		t.openBooks.Flush()
		t.openBooks = nil
	}
}

// quoteFor returns the price of a run where the scheduler would place the run.
func quoteFor(in memdb.Reader, r *model.Resources, s *Suggestion) (q billing.Quote) {
	if s == nil || s.Node == "" {
		return q
	}
	for _, a := range s.Devices {
		if d := devices.Get(in, "id", a.UUID); d != nil { // the placement fails without the device
			q.AddGPU(in, d, int64(a.Milli))
		}
	}
	if s.Slice != nil {
		if d := s.Slice.device(in); d != nil {
			q.AddGPU(in, d, int64(r.MilliPerGPU()))
		}
	}
	q.AddHost(in, s.Node, r)
	return q
}

// SetPrice sets the price of an hour of a resource. Runs that are placed already keep their
// rate.
type SetPrice model.Price

func (c *SetPrice) apply(t *entryTx) error {
	p := (*model.Price)(c)
	if err := p.Validate(); err != nil {
		return err
	}
	if c.Node != "" && nodes.Get(t, "id", c.Node) == nil {
		return model.InvalidField("node", "there is no node %.40q", c.Node)
	}
	billing.Prices.Put(t, p)
	t.addEvent(model.Event{Type: "price.set", Object: p.Label(), Node: p.Node,
		Message: "an hour of " + p.Label() + " costs " + words.ExactMoney(p.Amount) + " from now on"})
	return nil
}

// RemovePrice deletes a price.
type RemovePrice struct {
	Resource string `cbor:"1,keyasint"`
	GPUType  string `cbor:"2,keyasint,omitempty"`
	Node     string `cbor:"3,keyasint,omitempty"` // id; empty: the price of all nodes
}

func (c *RemovePrice) apply(t *entryTx) error {
	old := billing.Prices.Get(t, "id", c.Resource, c.Node, gpu.TypeKey(c.GPUType))
	if old == nil {
		missing := &model.Price{Resource: c.Resource, GPUType: c.GPUType, Node: c.Node}
		return model.Errorf(model.CodeNotFound, "there is no price for %s: berth price ls lists all prices", missing.Label())
	}
	billing.Prices.Delete(t, old)
	t.addEvent(model.Event{Type: "price.removed", Object: old.Label(), Node: old.Node, Message: "an hour of " + old.Label() + " has no price from now on"})
	return nil
}

// Prices returns the price book, ordered by resource, node and GPU type.
func (v View) Prices() []model.Price { return valuesOf(billing.Prices.Scan(v, "id")) }

// ModelPrices returns the prices of language models, ordered by name.
func (v View) ModelPrices() []model.ModelPrice { return valuesOf(billing.ModelPrices.Scan(v, "id")) }

func valuesOf[T any](rows iter.Seq[*T]) []T {
	all := []T{}
	for row := range rows {
		all = append(all, *row)
	}
	return all
}

// SetModelPrice sets the price of a language model for steps that end later.
type SetModelPrice struct {
	Model  string `cbor:"1,keyasint"`
	Input  int64  `cbor:"2,keyasint,omitempty"` // micro-USD per million tokens
	Output int64  `cbor:"3,keyasint,omitempty"`
}

func (c *SetModelPrice) apply(t *entryTx) error {
	p := &model.ModelPrice{Model: c.Model, Input: c.Input, Output: c.Output}
	if err := p.Validate(); err != nil {
		return err
	}
	billing.ModelPrices.Put(t, p)
	t.addEvent(model.Event{Type: "price.set", Object: p.Model, Message: "a million tokens of model " + p.Model + " cost " +
		words.ExactMoney(p.Input) + " (prompt) and " + words.ExactMoney(p.Output) + " (completion) from now on"})
	return nil
}

// RemoveModelPrice deletes the price of a language model.
type RemoveModelPrice struct {
	Model string `cbor:"1,keyasint"`
}

func (c *RemoveModelPrice) apply(t *entryTx) error {
	old := billing.ModelPrices.Get(t, "id", c.Model)
	if old == nil {
		return model.Errorf(model.CodeNotFound, "there is no price of model %.40q", c.Model)
	}
	billing.ModelPrices.Delete(t, old)
	t.addEvent(model.Event{Type: "price.removed", Object: old.Model, Message: "model " + old.Model + " has no price from now on"})
	return nil
}
