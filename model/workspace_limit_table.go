package model

import (
	"reflect"
	"slices"
	"strconv"
	"strings"

	"berth/internal/words"
)

// LimitTable has one field for each limit that a workspace can have. All code that stores, changes, checks or displays
// limits reads these fields and their tags by reflection, so this is the only place where limits are listed.
//
// For the limits themselves, V is *int64 and nil means unlimited. For a change, V is Optional[int64], where an absent
// field is left unchanged and null removes the limit. Money is in micro-USD, with a JSON name that ends in _micro_usd.
// A limit whose JSON name starts with user_ applies to each user separately.
//
// In addition to the OpenAPI tags, a limit can have these:
//
//	title  the limit's display name
//	unit   USD, second, or the singular noun for whatever the limit counts
//	flag   its flag in berth workspace set, which also names the --ceiling-…, --default-… and cluster-wide flags
//	plan   the lowest workspace plan (basic, pro, …) that can set the limit, if not every plan can
//	who    "admin" if only cluster admins can set it. Otherwise workspace owners can too, up to its ceiling.
//	only   "workspace" if it can't be set for the whole cluster
//	holds  "runs" or "gpus" if it caps the number of active runs or of their GPUs
//	grants "true" if the value is an entitlement, so that nil means 0 instead of unlimited. It has no default.
type LimitTable[V any] struct {
	DailyBudget        V `json:"daily_budget_micro_usd,omitzero" cbor:"1,keyasint,omitzero" flag:"daily-budget" title:"Daily budget" unit:"USD" minimum:"0" maximum:"9007199254740991" doc:"max spend per UTC day"`
	UserDailyBudget    V `json:"user_daily_budget_micro_usd,omitzero" cbor:"2,keyasint,omitzero" flag:"user-daily-budget" title:"Daily budget per user" unit:"USD" plan:"pro" only:"workspace" minimum:"0" maximum:"9007199254740991" doc:"max spend per user per UTC day"`
	MonthlyBudget      V `json:"monthly_budget_micro_usd,omitzero" cbor:"270,keyasint,omitzero" flag:"monthly-budget" title:"Monthly budget" unit:"USD" minimum:"0" maximum:"9007199254740991" doc:"max spend per UTC month"`
	SpendingLimit      V `json:"spending_limit_micro_usd,omitzero" cbor:"3,keyasint,omitzero" flag:"spending-limit" title:"Spending limit" unit:"USD" who:"admin" only:"workspace" minimum:"0" maximum:"9007199254740991" doc:"max total spend, counted from when the limit is first set"`
	MonthlyRuns        V `json:"monthly_run_limit,omitzero" cbor:"4,keyasint,omitzero" flag:"monthly-runs" title:"Runs per month" unit:"run" who:"admin" only:"workspace" minimum:"0" maximum:"9007199254740991" doc:"max runs started per UTC month (the plan's limit applies if lower)"`
	MaxConcurrentRuns  V `json:"max_concurrent_runs,omitzero" cbor:"5,keyasint,omitzero" flag:"max-concurrent-runs" title:"Max concurrent runs" unit:"run" plan:"pro" holds:"runs" minimum:"1" maximum:"2147483647" doc:"max concurrent runs"`
	GPUs               V `json:"gpus,omitzero" cbor:"6,keyasint,omitzero" flag:"gpus" title:"Max GPUs" unit:"GPU" holds:"gpus" minimum:"0" maximum:"2147483647" doc:"max GPUs in use at once, including GPU fractions"`
	UserGPUs           V `json:"user_gpus,omitzero" cbor:"7,keyasint,omitzero" flag:"user-gpus" title:"Max GPUs per user" unit:"GPU" holds:"gpus" minimum:"0" maximum:"2147483647" doc:"max GPUs in use at once per user"`
	UserConcurrentRuns V `json:"user_concurrent_runs,omitzero" cbor:"8,keyasint,omitzero" flag:"user-concurrent-runs" title:"Max concurrent runs per user" unit:"run" plan:"pro" holds:"runs" minimum:"1" maximum:"2147483647" doc:"max concurrent runs per user"`
	GuaranteedGPUs     V `json:"guaranteed_gpus,omitzero" cbor:"160,keyasint,omitzero" flag:"guaranteed-gpus" title:"Guaranteed GPUs" unit:"GPU" who:"admin" only:"workspace" grants:"true" minimum:"0" maximum:"2147483647" doc:"GPUs guaranteed to the workspace; other workspaces can borrow any that are unused"`
	MaxDuration        V `json:"max_duration_seconds,omitzero" cbor:"810,keyasint,omitzero" flag:"max-duration" title:"Max duration" unit:"second" only:"workspace" minimum:"60" maximum:"2592000" doc:"max duration per run; also applies to runs that don't set one"`
	IdleTimeout        V `json:"idle_timeout_seconds,omitzero" cbor:"811,keyasint,omitzero" flag:"idle-timeout" title:"Idle timeout" unit:"second" only:"workspace" minimum:"300" maximum:"2592000" doc:"max idle timeout for GPU runs; also applies to runs that don't set one"`
}

// LimitValues holds the value of each limit. A nil value means unlimited.
type LimitValues = LimitTable[*int64]

// LimitChanges holds an optional change to each limit.
type LimitChanges = LimitTable[Optional[int64]]

// Limit describes one field of LimitTable, based on its struct tags.
type Limit struct {
	Name, Flag, Title, Help string
	Unit                    string // USD, second, or the singular noun for whatever the limit counts
	Plan                    Plan   // the lowest plan that can set the limit, or empty if every plan can
	IsForAdmins             bool   // only cluster admins can set the limit
	IsForCluster            bool   // the limit can also be set for the whole cluster
	IsGrant                 bool   // the value is an entitlement, so nil means 0 instead of unlimited
	Holds                   string // "runs" or "gpus", or empty for any other kind of limit
	least, most             int64  // from the minimum and maximum tags
	index                   int    // the field's index in LimitTable
}

// Limits describes the limits, in the order of LimitTable.
var Limits = describeLimits()

func describeLimits() []*Limit {
	table := reflect.TypeFor[LimitValues]()
	limits := make([]*Limit, table.NumField())
	for i := range limits {
		f := table.Field(i)
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		l := &Limit{
			Name:         name,
			Flag:         f.Tag.Get("flag"),
			Title:        f.Tag.Get("title"),
			Help:         f.Tag.Get("doc"),
			Plan:         Plan(f.Tag.Get("plan")),
			IsForAdmins:  f.Tag.Get("who") == "admin",
			IsForCluster: f.Tag.Get("only") != "workspace",
			Holds:        f.Tag.Get("holds"),
			Unit:         f.Tag.Get("unit"),
			IsGrant:      f.Tag.Get("grants") == "true",
			index:        i,
		}

		// The tags are constants, and a test checks that every limit ends up with a valid range.
		l.least, _ = strconv.ParseInt(f.Tag.Get("minimum"), 10, 64)
		l.most, _ = strconv.ParseInt(f.Tag.Get("maximum"), 10, 64)
		limits[i] = l
	}
	return limits
}

// LimitIn returns a pointer to the field for l in table.
func LimitIn[V any](table *LimitTable[V], l *Limit) *V {
	field := reflect.ValueOf(table).Elem().Field(l.index)
	return field.Addr().Interface().(*V)
}

// IsMoney reports whether the limit is an amount in micro-USD.
func (l *Limit) IsMoney() bool { return l.Unit == "USD" }

// IsTime reports whether the limit is a duration in seconds.
func (l *Limit) IsTime() bool { return l.Unit == "second" }

// HasBudget reports whether any limit on money is set.
func HasBudget(limits *LimitValues) bool {
	return slices.ContainsFunc(Limits, func(l *Limit) bool { return l.IsMoney() && *LimitIn(limits, l) != nil })
}

// IsPerUser reports whether the limit applies to each user.
func (l *Limit) IsPerUser() bool { return strings.HasPrefix(l.Name, "user_") }

// HasCeiling reports whether a workspace's owners can set the limit. If so, cluster admins choose its ceiling, the
// highest value that the owners can set.
func (l *Limit) HasCeiling() bool { return !l.IsForAdmins }

// NoLimit is how an unset limit is displayed. It's also the flag value that removes a limit.
const NoLimit = "none"

// Format formats a value of the limit for display next to its title, which already says what's being counted.
func (l *Limit) Format(n *int64) string {
	switch {
	case l.IsMoney():
		return FormatLimit(n, words.ExactMoney)
	case l.IsTime():
		return FormatLimit(n, words.Seconds)
	}
	return FormatLimit(n, words.Number)
}

// FormatLimit formats a limit using one of the functions in package words. It returns NoLimit if n is nil.
func FormatLimit(n *int64, format func(int64) string) string {
	if n == nil {
		return NoLimit
	}
	return format(*n)
}

// ChangeLimits applies change to limits. path is prepended to field names in errors. Each new value must be within its
// limit's range. If check isn't nil, it's called with each new value before the range check, and can reject the value
// by returning an error.
func ChangeLimits(limits *LimitValues, change *LimitChanges, path string, check func(*Limit, *int64) error) error {
	for _, limit := range Limits {
		requested := LimitIn(change, limit)
		if !requested.Set {
			continue
		}
		value := requested.Value

		if check != nil {
			if err := check(limit, value); err != nil {
				return err
			}
		}
		if value != nil && (*value < limit.least || *value > limit.most) {
			return InvalidField(path+limit.Name, "%s", words.OutOfRange(limit.Name, *value, limit.least, limit.most))
		}

		*LimitIn(limits, limit) = value
	}
	return nil
}

// IsAbove reports whether limit is higher than other. A nil limit is unlimited, and so higher than any number.
func IsAbove(limit, other *int64) bool {
	if other == nil {
		return false
	}
	return limit == nil || *limit > *other
}
