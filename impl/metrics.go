package impl

import (
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/klauspost/compress/gzhttp"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis"
)

// counts holds the metrics of the HTTP server.
type counts struct {
	requests     *prometheus.CounterVec
	seconds      *prometheus.HistogramVec
	loginsFailed atomic.Int64
	limited      atomic.Int64
}

func newCounts() counts {
	return counts{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "lacewing_http_requests_total", Help: "HTTP requests served, by API and status code.",
		}, []string{"api", "status"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "lacewing_http_request_seconds", Help: "HTTP request duration, by API.",
			Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10},
		}, []string{"api"}),
	}
}

func (c *counts) add(a *restAPI, status int, took time.Duration) {
	api := "other"
	if a != nil {
		api = a.name
	}
	c.requests.WithLabelValues(api, strconv.Itoa(status)).Inc()
	c.seconds.WithLabelValues(api).Observe(took.Seconds())
}

// Metric is one Prometheus sample: a gauge, a counter, or a histogram whose sum is Value.
type Metric struct {
	Name, Help string
	Labels     map[string]string // nil for none
	Counter    bool
	Value      float64
	Buckets    map[float64]uint64 // of a histogram: the cumulative counts by upper bound
	Count      uint64
}

// newMetrics returns the handler of /metrics. Broker metrics use the same names as EMQ X's statsd plugin.
func (s *Server) newMetrics() http.Handler {
	reg := prometheus.NewRegistry()
	reg.MustRegister(
		s.counts.requests, s.counts.seconds, s.broker,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	// The library's own compression has the default level, which would be a quarter of the cost of a scrape.
	compress, _ := gzhttp.NewWrapper(gzhttp.CompressionLevel(gzip.BestSpeed), gzhttp.EnableZstd(false)) // the options are valid
	return compress(promhttp.HandlerFor(reg, promhttp.HandlerOpts{DisableCompression: true}))
}

// brokerCollector reads the broker's metrics at scrape time.
type brokerCollector struct {
	s *Server

	mu    sync.Mutex
	at    time.Time // guarded by mu: time of the last CPU measurement
	share float64   // guarded by mu: CPU usage at that time, 0 to 1
	known bool      // guarded by mu
}

// Describe implements [prometheus.Collector]. It describes nothing, because the set of metrics varies at run time.
func (c *brokerCollector) Describe(chan<- *prometheus.Desc) {}

// Collect implements [prometheus.Collector].
func (c *brokerCollector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	send := func(kind prometheus.ValueType, name string, v float64) {
		ch <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help(name), nil, nil), kind, v)
	}
	_ = c.broker(ctx, send) // on an error, export what could be read
	if st, err := c.s.o.Admin.Nodes.Storage(ctx); err == nil {
		c.store(ch, st)
	}
	if c.s.o.Metrics != nil {
		for _, f := range c.s.o.Metrics() {
			if f.Buckets != nil {
				ch <- prometheus.MustNewConstHistogram(prometheus.NewDesc(f.Name, f.Help, nil, f.Labels), f.Count, f.Value, f.Buckets)
				continue
			}
			kind := prometheus.GaugeValue
			if f.Counter {
				kind = prometheus.CounterValue
			}
			ch <- prometheus.MustNewConstMetric(prometheus.NewDesc(f.Name, f.Help, nil, f.Labels), kind, f.Value)
		}
	}
	if g, err := c.s.o.Admin.Monitor.Gauges(ctx); err == nil {
		exportHealth(ch, g)
		exportReplication(ch, c.s.o.Admin.Cluster.NodeName(), g.Replication)
	}
	raft := c.s.o.Admin.Nodes.Raft()
	send(prometheus.GaugeValue, "lacewing_raft_leader", flag(raft.Leads))
	send(prometheus.GaugeValue, "lacewing_raft_has_leader", flag(raft.HasLeader))
	send(prometheus.CounterValue, "lacewing_http_logins_failed_total", float64(c.s.counts.loginsFailed.Load()))
	send(prometheus.CounterValue, "lacewing_http_logins_limited_total", float64(c.s.counts.limited.Load()))
	send(prometheus.GaugeValue, "lacewing_http_login_sources", float64(c.s.failed.size()))
}

var (
	alarmsDesc      = prometheus.NewDesc("lacewing_alarms", "Number of active alarms, by name and severity.", []string{"name", "severity"}, nil)
	alertsDesc      = prometheus.NewDesc("lacewing_alerts", "Number of active alerts on this node, by kind and severity.", []string{"kind", "severity"}, nil)
	alarmAlertsDesc = prometheus.NewDesc("lacewing_alarm_alerts", "Number of active alerts of the kind alarm, by name and severity.", []string{"name", "severity"}, prometheus.Labels{"kind": "alarm"})
	expiryDesc      = prometheus.NewDesc("lacewing_certificate_expiry_timestamp_seconds", "Unix time at which a listener's certificate expires.", []string{"listener"}, nil)
	lifetimeDesc    = prometheus.NewDesc("lacewing_certificate_lifetime_seconds", "Validity period of a listener's certificate.", []string{"listener"}, nil)
)

// exportHealth exports the active alarms, the active alerts and the certificate expiry times.
func exportHealth(ch chan<- prometheus.Metric, g diagnosis.Gauges) {
	for desc, counts := range map[*prometheus.Desc]diagnosis.Counts{alarmsDesc: g.Alarms, alertsDesc: g.Alerts, alarmAlertsDesc: g.AlarmAlerts} {
		for name, bySeverity := range counts {
			for severity, n := range bySeverity {
				ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(n), name, severity)
			}
		}
	}
	for listener, expiry := range g.Certificates {
		ch <- prometheus.MustNewConstMetric(expiryDesc, prometheus.GaugeValue, float64(expiry.Unix()), listener)
		ch <- prometheus.MustNewConstMetric(lifetimeDesc, prometheus.GaugeValue, g.Lifetimes[listener].Seconds(), listener)
	}
}

// broker calls send for each metric that has an EMQ X name.
func (c *brokerCollector) broker(ctx context.Context, send func(kind prometheus.ValueType, name string, v float64)) error {
	m, err := c.s.o.Admin.Nodes.Metrics(ctx, "")
	if err == nil {
		for name, v := range m {
			kind := prometheus.CounterValue
			if name == "messages/retained" {
				kind = prometheus.GaugeValue
			}
			send(kind, brokerName(name), float64(v))
		}
		send(prometheus.CounterValue, "emqx_message_forward", float64(m["messages/forward"]))
		send(prometheus.CounterValue, "emqx_message_expired", float64(m["messages/expired"]))
	}
	g, failed := c.s.o.Admin.Nodes.Stats(ctx, "")
	if failed == nil {
		for name, v := range g {
			send(prometheus.GaugeValue, brokerName(name), float64(v))
		}
	}
	if use, known := c.cpuUsage(); known {
		send(prometheus.GaugeValue, "emqx_vm_cpu_use", use)
		send(prometheus.GaugeValue, "emqx_vm_cpu_idle", 100-use)
	}
	send(prometheus.GaugeValue, "emqx_vm_run_queue", runnable())
	return errors.Join(err, failed)
}

// Pushed returns the metrics that have EMQ X names in the Prometheus text format, for a Pushgateway. They are a subset
// of /metrics.
func (s *Server) Pushed(ctx context.Context) ([]byte, error) {
	var lines []string
	err := s.broker.broker(ctx, func(kind prometheus.ValueType, name string, v float64) {
		word := "gauge"
		// A Pushgateway rejects a metric that another node pushes with a different type, and EMQ X pushes
		// emqx_messages_retained as a counter.
		if kind == prometheus.CounterValue || name == "emqx_messages_retained" {
			word = "counter"
		}
		lines = append(lines, fmt.Sprintf("# TYPE %s %s\n%[1]s %[3]v\n", name, word, v))
	})
	slices.Sort(lines)
	return []byte(strings.Join(lines, "")), err
}

// store exports the metrics of the session and message store.
func (c *brokerCollector) store(ch chan<- prometheus.Metric, st admin.Storage) {
	send := func(kind prometheus.ValueType, name, text string, v float64) {
		ch <- prometheus.MustNewConstMetric(prometheus.NewDesc("lacewing_store_"+name, text, nil, nil), kind, v)
	}
	ch <- prometheus.MustNewConstMetric(prometheus.NewDesc("lacewing_store_info", "Always 1. The label is the configured durability mode.", []string{"durability"}, nil),
		prometheus.GaugeValue, 1, st.Durability)
	send(prometheus.GaugeValue, "refusing", "1 while the store rejects messages that must be persisted.", flag(st.Fault != ""))
	send(prometheus.GaugeValue, "bytes", "Total size of the store's files.", float64(st.Bytes))
	send(prometheus.GaugeValue, "max_bytes", "Size limit of the store, or 0 for no limit.", float64(st.MaxBytes))
	send(prometheus.GaugeValue, "live_bytes", "Estimated size of the live data in the store.", float64(st.LiveBytes))
	send(prometheus.GaugeValue, "segments", "Number of segment files in the store.", float64(st.Segments))
	send(prometheus.GaugeValue, "uncommitted_bytes", "Bytes of changes that are not committed yet.", float64(st.Staged-st.Committed))
	send(prometheus.CounterValue, "committed_bytes_total", "Bytes of changes committed to the store.", float64(st.CommittedBytes))
	send(prometheus.CounterValue, "rewritten_bytes_total", "Bytes rewritten by compaction.", float64(st.RewrittenBytes))
	send(prometheus.CounterValue, "syncs_total", "Number of disk syncs of the store, without those of the copies that the node holds for other nodes.", float64(st.Syncs))
	send(prometheus.CounterValue, "sync_seconds_total", "Total time spent in disk syncs.", st.SyncTime.Seconds())
	send(prometheus.CounterValue, "faults_total", "Number of failed writes and syncs.", float64(st.Faults))
	histogram := func(name, text string, d admin.Distribution, unit float64) {
		buckets, seen := make(map[float64]uint64, len(d.Counts)), uint64(0)
		for i, n := range d.Counts[:max(len(d.Counts)-1, 0)] {
			seen += uint64(n)
			buckets[float64(uint64(1)<<i)*unit] = seen
		}
		ch <- prometheus.MustNewConstHistogram(prometheus.NewDesc("lacewing_store_"+name, text, nil, nil), uint64(d.Total()), float64(d.Sum)*unit, buckets)
	}
	histogram("group_changes", "Number of changes per group commit.", st.GroupSizes, 1)
	histogram("commit_seconds", "Time from the first change of a group to its commit.", st.CommitTimes, 1e-6)
}

// runnable returns the number of goroutines waiting for a CPU.
func runnable() float64 {
	sample := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(sample)
	if sample[0].Value.Kind() != metrics.KindUint64 {
		return 0
	}
	return float64(sample[0].Value.Uint64())
}

// cpuSampleInterval is the minimum time between two CPU measurements, however often the node is scraped.
const cpuSampleInterval = time.Second

// cpuUsage returns the CPU usage in percent between the last two measurements.
func (c *brokerCollector) cpuUsage() (use float64, known bool) {
	if c.s.o.Processor == nil {
		return 0, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); !c.known || now.Sub(c.at) >= cpuSampleInterval {
		c.share, c.known = c.s.o.Processor()
		c.at = now
	}
	return 100 * c.share, c.known
}

func brokerName(name string) string { return "emqx_" + strings.ReplaceAll(name, "/", "_") }

// helpTexts describe the metrics whose names do not explain them.
var helpTexts = map[string]string{
	"lacewing_raft_leader":               "1 if this node is the Raft leader.",
	"lacewing_raft_has_leader":           "1 if this node knows a Raft leader.",
	"lacewing_http_logins_failed_total":  "HTTP logins that failed because of wrong credentials.",
	"lacewing_http_logins_limited_total": "HTTP logins rejected because their address had too many failures.",
	"lacewing_http_login_sources":        "Number of addresses whose failed logins are being tracked.",
	"emqx_vm_cpu_use":                    "CPU usage in percent.",
	"emqx_vm_cpu_idle":                   "Idle CPU in percent.",
	"emqx_vm_run_queue":                  "Number of goroutines waiting for a CPU.",
}

// help returns a metric's help text. By default it is the name in words.
func help(name string) string {
	if text, ok := helpTexts[name]; ok {
		return text
	}
	return strings.ReplaceAll(strings.TrimPrefix(strings.TrimPrefix(name, "emqx_"), "lacewing_"), "_", " ") + "."
}

func flag(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

var _ prometheus.Collector = (*brokerCollector)(nil)
