package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/internal/words"
	"berth/model"
)

// The transcript commands for money and limits. Amounts are in USD, such as 2.50, or in
// micro-USD, such as 5u; none means null.

// buildMoney parses these commands:
//   - price gpu:A100=2.50 · unprice gpu:A100
//   - renew NODE r1:LIFETIME … · expire r1/GRANT … term= · unreachable NODE · reachable NODE
//   - cluster-set … · kill-switch [WS] on|off · block|unblock WS USER · delete-workspace WS
//   - extend I until=|never · external R in= user= · renew-external R · end-external R
//     PHASE · step S of=R model= estimate= · end-step S of=R cost= prompt= completion=
//   - price-model M input= output= · unprice-model M
//   - fold before=DURATION R …
func (w *world) buildMoney(l *line) Command {
	switch l.words[0] {
	case "price", "unprice":
		return l.price()
	case "renew":
		return w.buildRenew(l)
	case "charge": // RUN startup=RUN:5m pulled=MIB lived=5m
		return &ChargeRuns{Runs: []model.RunLifetime{{Run: l.word(0), LivedMS: millis(l.t, l.get("lived", "")),
			Unused: unusedOf(l, l.word(0)), PulledMiB: l.number("pulled", 0)}}}
	case "price-runs": // [RUN:LIFETIME/AGE …] gives what the leader knows from heartbeats
		c := &PriceRuns{}
		for _, run := range w.store.View().UnpricedRuns() {
			c.Runs = append(c.Runs, runToPrice(l, run.ID))
		}
		return c
	case "expire":
		c := &ExpireLeases{Term: uint64(l.number("term", 0))}
		for _, word := range l.words[1:] {
			run, grant, _ := strings.Cut(word, "/")
			c.Runs = append(c.Runs, ExpiredLease{Run: run, Grant: uint64(number(l.t, grant))})
		}
		return c
	case "unreachable", "reachable":
		return &SetReachable{Node: l.word(0), Reachable: l.words[0] == "reachable"}
	case "cluster-set":
		c := &UpdateCluster{Limits: l.limits("")}
		if v := l.all("creation"); v != nil {
			c.Creation = ptr(model.CreationPolicy(v[0]))
		}
		if v := l.all("default-plan"); v != nil {
			c.Defaults.Plan = ptr(model.Plan(v[0]))
		}
		c.Defaults.LimitTable, c.Defaults.Ceilings.LimitTable = l.limits("default-"), l.limits("default-most-")
		return c
	case "kill-switch":
		if on := ptr(l.has("on")); len(l.words) == 2 {
			return &UpdateCluster{KillSwitch: on}
		} else {
			return &UpdateWorkspace{ID: l.word(0), KillSwitch: on}
		}
	case "block", "unblock":
		return &BlockUser{Workspace: l.word(0), User: l.word(1), Blocked: l.words[0] == "block"}
	case "delete-workspace":
		return &DeleteWorkspace{ID: l.word(0), Idle: l.has("idle"), LoseVolumes: l.has("lose-volumes")}
	case "extend":
		c := &UpdateInstance{ID: l.word(0), ToBeDeletedAt: model.Optional[time.Time]{Set: true}}
		if v := l.get("until", ""); v != "" {
			c.ToBeDeletedAt.Value = ptr(timeOf(l.t, v))
		}
		return c
	case "external":
		return &StartExternal{Run: l.word(0), Workspace: l.get("in", "w0"), User: l.get("user", "")}
	case "renew-external":
		return &RenewExternal{Run: l.word(0)}
	case "step":
		return &StartStep{ID: l.word(0), Run: l.get("of", ""), Model: l.get("model", "gpt"), Estimate: l.usd("estimate")}
	case "end-step":
		c := &EndStep{ID: l.word(0), Run: l.get("of", ""), PromptTokens: l.number("prompt", 0), CompletionTokens: l.number("completion", 0)}
		c.Cost = l.money("cost").Value
		return c
	case "price-model":
		return &SetModelPrice{Model: l.word(0), Input: l.usd("input"), Output: l.usd("output")}
	case "unprice-model":
		return &RemoveModelPrice{Model: l.word(0)}
	case "end-external":
		return &EndExternal{Run: l.word(0), Phase: model.Phase(l.word(1))}
	case "fold":
		return &FoldHistory{Before: w.clock.Add(-l.duration("older")).UnixMicro(), Runs: l.words[1:], Audits: uint64(l.number("audits", 0))}
	}
	return nil
}

// runToPrice parses RUN:LIFETIME/AGE, which is a heartbeat's entry for a run and the heartbeat's age.
func runToPrice(l *line, run string) RunToPrice {
	for _, word := range l.words[1:] {
		if times, ok := strings.CutPrefix(word, run+":"); ok {
			lived, age, _ := strings.Cut(times, "/")
			reported := &model.RunLifetime{Run: run, LivedMS: millis(l.t, lived)}
			return RunToPrice{Run: run, Reported: reported, ReportAgeMS: millis(l.t, age)}
		}
	}
	return RunToPrice{Run: run}
}

func timeOf(t testing.TB, text string) time.Time {
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		t.Fatal(err)
	}
	return at
}

func (l *line) duration(key string) time.Duration {
	d, err := time.ParseDuration(l.get(key, "0s"))
	if err != nil {
		l.t.Fatal(err)
	}
	return d
}

func (l *line) usd(key string) int64 { return amount(l.t, l.get(key, "0")) }

func amount(t testing.TB, text string) int64 {
	if micro, ok := strings.CutSuffix(text, "u"); ok {
		return number(t, micro)
	}
	n, err := model.ParseUSD("amount", text)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func (l *line) money(key string) model.Optional[int64] {
	v := l.all(key)
	switch {
	case v == nil:
		return model.Optional[int64]{}
	case v[0] == "none":
		return model.Optional[int64]{Set: true}
	}
	return some(amount(l.t, v[0]))
}

// price parses gpu:TYPE=USD, cpu=USD or memory=USD, and node=ID.
func (l *line) price() Command {
	node := l.get("node", "")
	if l.words[0] == "unprice" {
		resource, gpuType, _ := strings.Cut(l.word(0), ":")
		return &RemovePrice{Resource: resource, GPUType: gpuType, Node: node}
	}
	for what := range l.args {
		resource, gpuType, _ := strings.Cut(what, ":")
		return &SetPrice{Resource: resource, GPUType: gpuType, Node: node, Amount: amount(l.t, l.get(what, ""))}
	}
	l.t.Fatalf("%s: no price", l.text)
	return nil
}

// buildRenew parses runs with their lifetimes: r1:5m/10m has run for 5 minutes, and the guard
// ends the run after 10 minutes. The heartbeat is a second later than the node's last message,
// or at t= seconds of the node's boot clock.
func (w *world) buildRenew(l *line) Command {
	c := &RenewLeases{Node: l.word(0)}
	for _, word := range l.words[2:] {
		run, lived, _ := strings.Cut(word, ":")
		lived, end, _ := strings.Cut(lived, "/")
		c.Runs = append(c.Runs, model.RunLifetime{Run: run, LivedMS: millis(l.t, lived), EndMS: millis(l.t, end), Unused: unusedOf(l, run)})
	}
	c.Stamp = w.stamp(l)
	return c
}

// unusedOf parses broken=RUN:5m, startup=RUN:5m and unused=RUN:5m (idle GPUs).
func unusedOf(l *line, run string) (u model.UnusedTime) {
	for what, to := range map[string]*int64{"broken": &u.BrokenMS, "unused": &u.IdleMS, "startup": &u.StartupMS} {
		l.args[what] = slices.DeleteFunc(l.args[what], func(word string) bool {
			of, time, _ := strings.Cut(word, ":")
			if of == run {
				*to = millis(l.t, time)
			}
			return of == run
		})
		if len(l.args[what]) == 0 {
			delete(l.args, what)
		}
	}
	return u
}

func ms(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

func millis(t testing.TB, text string) int64 {
	if text == "" {
		return 0
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		t.Fatal(err)
	}
	return d.Milliseconds()
}

// limits parses limits. Each has its flag of berth workspace set as its name, or one of the short names.
func (l *line) limits(prefix string) (c model.LimitChanges) {
	short := map[string]string{"daily-budget": "daily", "user-daily-budget": "user-daily",
		"spending-limit": "spending", "monthly-runs": "month", "max-concurrent-runs": "max"}
	for _, limit := range model.Limits {
		v := l.all(prefix + cmp.Or(short[limit.Flag], limit.Flag))
		switch {
		case v == nil:
		case v[0] != model.NoLimit && limit.IsMoney():
			*model.LimitIn(&c, limit) = some(amount(l.t, v[0]))
		case v[0] == model.NoLimit:
			*model.LimitIn(&c, limit) = model.Optional[int64]{Set: true}
		default:
			*model.LimitIn(&c, limit) = some(number(l.t, v[0]))
		}
	}
	return c
}

// changeLimits parses the plan, the limits and the ceilings in an update command.
func (l *line) changeLimits(c *UpdateWorkspace) {
	c.Limits, c.Ceilings = l.limits(""), l.limits("most-")
	if v := l.all("plan"); v != nil {
		c.Plan = ptr(model.Plan(v[0]))
	}
	if l.has("default") {
		c.IsDefault = ptr(true)
	}
}

// showMoney executes the commands that print money.
func (w *world) showMoney(l *line) (string, bool) {
	v, id := w.store.View(), l.word(0)
	var out strings.Builder
	switch l.words[0] {
	case "prices":
		for _, p := range v.Prices() {
			fmt.Fprintf(&out, "%s: %s an hour\n", p.Label(), formatUSD(p.Amount))
		}
	case "money": // of a run
		out.WriteString(showMoney(v, v.Run(id)))
	case "ledger":
		for e := range v.Costs(v.At()).Ledger(id, 0, 0) {
			what := fmt.Sprintf("%s, through %s", ms(e.MS), ms(e.ChargedThrough))
			if e.Unused.IdleMS > 0 {
				what += fmt.Sprintf(", idle for %s", ms(e.Unused.IdleMS))
			}
			if e.Unused.BrokenMS > 0 {
				what += fmt.Sprintf(", %s free (%s)", ms(e.Unused.BrokenMS), e.BrokenReason)
			}
			if e.Model != "" {
				what = fmt.Sprintf("%s, %d and %d tokens", e.Model, e.PromptTokens, e.CompletionTokens)
			}
			fmt.Fprintf(&out, "%s on %s, generation %d: %s for %s%s\n", e.Run, e.Day, e.Generation, formatUSD(e.Amount),
				what, map[bool]string{true: ", final"}[e.Final])
		}
	case "usage":
		out.WriteString(showUsage(v.Costs(w.clock).WorkspaceUsage(id)))
	case "sums": // by=user,day
		q := model.UsageQuery{Workspace: id}
		if by := l.get("by", ""); by != "" {
			q.By = strings.Split(by, ",")
		}
		for _, r := range v.Costs(v.At()).Usage(q) {
			day := ""
			if r.Day != nil {
				day = r.Day.String()
			}
			tokens := ""
			if r.PromptTokens+r.CompletionTokens > 0 {
				tokens = fmt.Sprintf(", %d and %d tokens", r.PromptTokens, r.CompletionTokens)
			}
			if r.IdleGPUMS+r.BrokenGPUMS > 0 {
				tokens += fmt.Sprintf(", GPUs idle for %s (%s) and broken for %s", ms(r.IdleGPUMS), formatUSD(r.IdleSpent), ms(r.BrokenGPUMS))
			}
			fmt.Fprintf(&out, "%s: %s, %s, %s of GPUs, %d runs%s\n", strings.Join(strings.Fields(strings.Join(
				[]string{r.Workspace, r.User, r.Project, day, r.GPUType, r.Model}, " ")), " "), formatUSD(r.Spent), ms(r.MS), ms(r.GPUMS), r.Runs, tokens)
		}
	case "due-leases": // NODE r1:LIVED …
		beat := model.Heartbeat{Node: id, Stamp: w.boots[id]}
		beat.Stamp.BoottimeMS = 1000*l.number("t", beat.Stamp.BoottimeMS/1000) + 1000
		for _, word := range l.words[2:] {
			run, lived, _ := strings.Cut(word, ":")
			beat.Runs = append(beat.Runs, model.RunLifetime{Run: run, LivedMS: millis(l.t, lived), Unused: unusedOf(l, run)})
		}
		for _, x := range v.Costs(w.clock).Leases(beat) {
			fmt.Fprintf(&out, "%s: due %v, renewable %v, learns %v\n", x.Run, x.IsDue, x.IsRenewable, x.ChangesState)
		}
	case "expiring":
		for _, run := range v.NodeInstructions(id).DeleteLogs {
			fmt.Fprintln(&out, run)
		}
	default:
		return "", false
	}
	return out.String(), true
}

func showMoney(v View, r *model.Run) string {
	if r == nil {
		return "no such run\n"
	}
	m, unused := v.Meter(r.ID), ""
	x := v.WithMeter(r, time.Time{})
	if x.Unused.IdleMS > 0 {
		unused = ", idle for " + ms(x.Unused.IdleMS).String()
	}
	if x.Unused.BrokenMS > 0 {
		unused += fmt.Sprintf(", %s free: %s", ms(x.Unused.BrokenMS), x.BrokenReason)
	}
	if m == nil {
		return fmt.Sprintf("%s %s at %s an hour: charged %s for %s, unpaid %s%s\n", r.ID, r.Phase, formatUSD(r.Rate),
			formatUSD(r.Cost), ms(r.ChargedMS), ms(r.UnpaidMS), unused)
	}
	kind := "soft"
	if m.Lease.IsDeadline {
		kind = "hard"
	}
	end := "not granted to a node"
	if m.Lease.End.BootID != "" {
		end = fmt.Sprintf("ends at %s+%s", m.Lease.End.BootID, ms(m.Lease.End.BoottimeMS))
	}
	out := fmt.Sprintf("%s %s at %s an hour: charged %s for %s, reserved %s up to %s; %s grant %d of %s, %s", r.ID, r.Phase,
		formatUSD(r.Rate), formatUSD(m.Cost), ms(m.ChargedMS), formatUSD(m.Reserved), ms(m.GrantedMS),
		kind, m.Lease.GrantNumber, ms(m.Lease.GrantedMS), end)
	out += unused
	for _, w := range r.Warnings {
		out += fmt.Sprintf("; warned: %s (%s)", w.Message, w.Reason)
	}
	return out + "\n"
}

func showUsage(u *model.WorkspaceUsage) string {
	if u == nil {
		return "no such workspace\n"
	}
	var out strings.Builder
	fmt.Fprintf(&out, "%s has spent %s and reserved %s\n", u.Slug, formatUSD(u.Spent), formatUSD(u.Reserved))
	for _, b := range u.Budgets {
		limit := "unlimited"
		if b.Limit != nil {
			limit = fmt.Sprintf("%s of %s left", formatUSD(*b.Left), formatUSD(*b.Limit))
		}
		fmt.Fprintf(&out, "  %s: %s spent, %s reserved, %s\n", strings.TrimSpace(b.Budget+" "+b.User), formatUSD(b.Spent),
			formatUSD(b.Reserved), limit)
	}
	c := u.Concurrency
	fmt.Fprintf(&out, "  concurrency: %d active, %d waiting of %s:", c.Active, c.Waiting, showCount(c.Limit))
	for _, h := range c.Holders {
		out.WriteString(" " + h.Run)
	}
	fmt.Fprintf(&out, "\n  runs in %d: %d\n", u.MonthlyRuns.Month, u.MonthlyRuns.Runs)
	for _, code := range admissionCodes {
		if n := u.DeniedToday[code]; n > 0 {
			fmt.Fprintf(&out, "  denied today: %s %d\n", code, n)
		}
	}
	for _, text := range u.Warnings {
		out.WriteString("  " + text + "\n")
	}
	return out.String()
}

var admissionCodes = []model.Code{model.CodeWorkspaceArchived, model.CodeKillSwitch, model.CodeUserBlocked,
	model.CodeWorkspaceBudget, model.CodeUserBudget, model.CodeMonthlyBudget, model.CodeSpendingLimit, model.CodeMonthlyRuns,
	model.CodeConcurrency, model.CodeMissingPrice, model.CodeCostTooHigh}

// addStamps adds the time of the node's latest message to each suggested place, as the leader
// does, unless the command says unstamped.
func (w *world) addStamps(cmd Command, l *line) {
	var all []*Suggestion
	switch c := cmd.(type) {
	case *AdoptOrphan:
		if stamp, ok := w.boots[c.Node]; ok && !l.has("unstamped") {
			c.Stamp = &stamp
		}
	case *PlaceRuns:
		for i := range c.Placements {
			all = append(all, &c.Placements[i].Suggestion)
		}
	}
	for _, s := range all {
		if s == nil || s.Node == "" || l.has("unstamped") {
			continue
		}
		s.RecordsPriced = !l.has("unrecorded")
		if stamp, ok := w.boots[s.Node]; ok {
			s.Stamp = &stamp
		}
	}
}

// formatUSD writes the amounts of transcripts, which must not be rounded.
func formatUSD(micro int64) string { return words.DecimalMoney(micro) + " USD" }

// finalLifetimes parses the arguments ran=RUN:DURATION of a report.
func (l *line) finalLifetimes() (all []model.RunLifetime) {
	for _, v := range l.all("ran") {
		run, lived, _ := strings.Cut(v, ":")
		all = append(all, model.RunLifetime{Run: run, LivedMS: millis(l.t, lived)})
	}
	return all
}
