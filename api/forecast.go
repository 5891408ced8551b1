package api

import (
	"iter"
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// maxForecastAge is the time for which a forecast of the queue is reused, if the state doesn't change.
const maxForecastAge = 5 * time.Second

// forecastInput is the state and the time from which a forecast of the queue begins.
type forecastInput struct {
	view state.View
	at   time.Time
}

// ForecastQueue returns the waiting runs with their expected starts. A forecast is slow, but the Forecaster answers
// fast if state and time are those of its previous call. So requests share one forecastInput, until it is too old or
// older than their view. ForecastQueue moves the view to the state of that input.
func (v *View) ForecastQueue(nameOf func(*model.Run) (name, owner string)) iter.Seq[*model.QueueRow] {
	if v.Forecaster == nil {
		return slices.Values([]*model.QueueRow{})
	}
	in := v.latestForecast.Load()
	if in == nil || in.view.Epoch().Less(v.Epoch()) || v.Now().Sub(in.at).Abs() > maxForecastAge {
		in = &forecastInput{v.Service.Cluster.View(), v.Now()}
		v.latestForecast.Store(in)
	}
	v.View = in.view
	return v.Forecaster.Queue(in.view, in.at, nameOf)
}
