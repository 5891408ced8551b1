package main

import (
	"os"
	"strings"
	"testing"
)

func TestPageHasTheFiguresOfOneRun(t *testing.T) {
	old, err := os.ReadFile("../../" + pageFile)
	if err != nil {
		t.Fatal(err)
	}
	page := replaceFigures(string(old), "a test", []result{newResult("start", 3, "ms").beside(2).ratioAtMost(1), newResult("memory", 5, "MiB")})
	const want = "a test.\n\n| Benchmark | Result | Baseline | Ratio | Goal | Met |\n|---|---|---|---|---|---|\n" +
		"| start | 3 ms | 2 ms | 1.5 | ratio ≤ 1 | **no** |\n| memory | 5 MiB |  |  |  |  |\n"
	if !strings.HasPrefix(page, "# Performance") || !strings.HasSuffix(page, want) || strings.Count(page, "| Benchmark |") != 1 {
		t.Error(page)
	}
}

func TestQuantitiesAreReadable(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{quantity(0.09465, "ms"), "94.7 µs"},
		{quantity(33240, "ms"), "33.2 s"},
		{quantity(999.9, "ms"), "1 s"},
		{quantity(0, "s"), "0 s"},
		{quantity(36140, "/s"), "36,100/s"},
		{quantity(0.8333, "% of a core"), "0.833% of a core"},
		{goalCell(newResult("", 0.2, "s").atMost(0.6)), "≤ 600 ms"},
		{ratioCell(newResult("", 1, "s").beside(5000)), "< 0.01"},
		{count(1_234_567), "1,234,567"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}
