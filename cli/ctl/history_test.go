package ctl

import (
	"testing"

	"github.com/oapi-codegen/nullable"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

func TestSparkline(t *testing.T) {
	some := func(values ...float64) (out []nullable.Nullable[float64]) {
		for _, v := range values {
			if v < 0 {
				out = append(out, nullable.NewNullNullable[float64]())
			} else {
				out = append(out, nullable.NewNullableWithValue(v))
			}
		}
		return out
	}
	for _, c := range []struct {
		values                   []float64
		low, high, latest, chart string
	}{
		{nil, "-", "-", "-", ""}, {[]float64{-1, -1}, "-", "-", "-", "  "}, {[]float64{0, 0}, "0", "0", "0", "▁▁"},
		{[]float64{7, -1, 14, 3}, "3", "14", "3", "▄ █▂"},
	} {
		low, high, latest, chart := sparkline(some(c.values...))
		if a, b, l := formatAmount(low, api.FigureUnitCount), formatAmount(high, api.FigureUnitCount), formatAmount(latest, api.FigureUnitCount); a != c.low || b != c.high || l != c.latest || chart != c.chart {
			t.Errorf("%v: got %s, %s, %s, %q", c.values, a, b, l, chart)
		}
	}
}
