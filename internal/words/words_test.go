package words

import (
	"math"
	"testing"
	"time"
)

func TestWords(t *testing.T) {
	pair := func(a, b string) string { return a + ", " + b }
	for i, c := range [][2]string{
		{Size(0), "0 MB"}, {Size(1000), "1000 MB"}, {Size(10240), "10 GB"}, {Size(81559), "79.6 GB"}, {Size(1 << 20), "1 TB"},
		{pair(Sizes(1024, 1025)), "1 GB, 1.001 GB"}, {pair(Sizes(2048, 2048)), "2 GB, 2 GB"},
		{Bytes(1), "1 KB"}, {Bytes(3 << 29), "1.5 GB"},
		{BitRate(940e6), "940 Mbit/s"}, {BitRate(1e9), "1 Gbit/s"}, {BitRate(2512e6), "2.5 Gbit/s"},
		{Cores(1000), "1 core"}, {Cores(64000), "64 cores"}, {Cores(10), "0.01 cores"},
		{GPUs(250), "25 % of a GPU"}, {GPUs(1000), "1 GPU"}, {GPUs(1500), "1.5 GPUs"},
		{Seconds(59), "59 s"}, {Seconds(600), "10 min"}, {Seconds(86400), "24 h"}, {Seconds(30*86400 + 1), "30 days 1 s"},
		{Duration(1520 * time.Millisecond), "1.5 s"}, {Duration(0), "0 s"}, {Duration(9990 * time.Millisecond), "10 s"},
		{Duration(138*time.Minute + 4*time.Second), "2 h 18 min"}, {Duration(73*time.Hour + time.Minute), "3 days 1 h"},
		{Money(0), "$0.00"}, {Money(4700), "$0.0047"}, {Money(644_999), "$0.64"}, {Money(645_000), "$0.65"}, {Money(1250_500_000), "$1,250.50"},
		{ExactMoney(125_000), "$0.125"}, {ExactMoney(-1), "-$0.000001"}, {ExactMoney(math.MinInt64), "-$9,223,372,036,854.775808"},
		{OutOfRange("resources.cpu_milli", 64000, 10, 2000), "64 cores is outside 0.01 cores to 2 cores"},
		{OutOfRange("shm_mib", 2049, 1, 2048), "2.001 GB is outside 1 MB to 2 GB"},
		{Field("resources.gpu_memory_mib"), "GPU memory"}, {Field("limits.user_daily_budget_micro_usd"), "user daily budget"},
		{Field("template.variables.my_gpu"), "template.variables.my_gpu"},
		{Reason("USER_DAILY_BUDGET_EXCEEDED"), "user daily budget exceeded"}, {Reason("child_oom_killed"), "child out of memory"},
	} {
		if c[0] != c[1] {
			t.Errorf("case %d: %q, want %q", i, c[0], c[1])
		}
	}
}
