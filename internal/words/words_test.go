package words

import (
	"encoding/json"
	"errors"
	"math"
	"os"
	"testing"
	"time"
)

func TestWords(t *testing.T) {
	pair := func(a, b string) string { return a + ", " + b }
	for i, c := range [][2]string{
		{Size(1000), "1000 MiB"}, {Size(10240), "10 GiB"}, {Size(81559), "79.6 GiB"}, {Size(1 << 20), "1 TiB"},
		{pair(Sizes(1024, 1025)), "1 GiB, 1.001 GiB"}, {pair(Sizes(2048, 2048)), "2 GiB, 2 GiB"},
		{PartOfSize(512, 16384), "0.5/16 GiB"}, {Bytes(3 << 29), "1.5 GiB"},
		{PartOfSize(40<<10, 1<<20), "40/1024 GiB"}, {PartOfSize(1<<19, 10<<20), "0.5/10 TiB"},
		{BitRate(940e6), "940 Mbit/s"}, {BitRate(1e9), "1 Gbit/s"}, {BitRate(2512e6), "2.5 Gbit/s"},
		{Cores(1000), "1 CPU"}, {Cores(64000), "64 CPUs"}, {Cores(10), "0.01 CPUs"},
		{GPUs(250), "25% of a GPU"}, {GPUs(1000), "1 GPU"}, {GPUs(1500), "1.5 GPUs"},
		{Seconds(59), "59s"}, {Seconds(600), "10m"}, {Seconds(86400), "24h"}, {Seconds(30*86400 + 1), "30d1s"},
		{Duration(1520 * time.Millisecond), "1.5s"}, {Duration(0), "0s"}, {Duration(9990 * time.Millisecond), "10s"},
		{Duration(138*time.Minute + 4*time.Second), "2h18m"}, {Duration(73*time.Hour + time.Minute), "3d1h"},
		{Money(0), "$0.00"}, {Money(4700), "$0.0047"}, {Money(644_999), "$0.64"}, {Money(645_000), "$0.65"}, {Money(1250_500_000), "$1,250.50"},
		{ExactMoney(125_000), "$0.125"}, {ExactMoney(-1), "-$0.000001"}, {ExactMoney(math.MinInt64), "-$9,223,372,036,854.775808"},
		{RoughDuration(-1), "0s"}, {RoughDuration(99 * time.Second), "99s"}, {RoughDuration(100 * time.Second), "2m"},
		{Duration(-time.Hour), "-1h"}, {RoughDuration(99 * time.Minute), "99m"}, {RoughDuration(100 * time.Minute), "2h"},
		{RoughDuration(47 * time.Hour), "47h"}, {RoughDuration(48 * time.Hour), "2d"},
		{Duration(1230 * time.Microsecond), "1.2ms"}, {Seconds(5400), "1h30m"}, {Seconds(7 * 86400), "7d"},
		{FlagMoney(1250e6), "1250"}, {DecimalMoney(-12_500_000), "-12.50"}, {DecimalMoney(1), "0.000001"},
		{Time(time.Time{}), ""}, {Time(time.Unix(0, 0).In(time.FixedZone("CET", 3600))), "1970-01-01 00:00 UTC"},
		{OutOfRange("resources.cpu_milli", 64000, 10, 2000), "must be between 0.01 CPUs and 2 CPUs (got 64 CPUs)"},
		{OutOfRange("shm_mib", 2049, 1, 2048), "must be between 1 MiB and 2 GiB (got 2.001 GiB)"},
		{Field("resources.gpu_memory_mib"), "GPU memory"}, {Field("limits.user_daily_budget_micro_usd"), "user daily budget"},
		{Field("template.variables.my_gpu"), "template.variables.my_gpu"},
		{Reason("USER_DAILY_BUDGET_EXCEEDED"), "user daily budget exceeded"}, {Reason("child_oom_killed"), "child out of memory"},
	} {
		if c[0] != c[1] {
			t.Errorf("case %d: %q, want %q", i, c[0], c[1])
		}
	}
}

// TestUnitsOfTheUI checks the texts that web/src/format.test.ts checks for the page.
func TestUnitsOfTheUI(t *testing.T) {
	formats := map[string]func(int64) string{"size": Size, "bytes": Bytes[int64], "flagSize": FlagSize, "money": Money,
		"exactMoney": ExactMoney, "span": Millis, "hours": Hours}
	var units map[string]map[int64]string
	data, err := os.ReadFile("testdata/units.json")
	if err = errors.Join(err, json.Unmarshal(data, &units)); err != nil {
		t.Fatal(err)
	}
	for name, texts := range units {
		for value, want := range texts {
			if got := formats[name](value); got != want {
				t.Errorf("%s of %d: %q, want %q", name, value, got, want)
			}
		}
	}
}
