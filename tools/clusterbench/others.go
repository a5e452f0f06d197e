//go:build linux

package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// This file starts other brokers. Their settings are those of "Comparing brokers" in mqload's README.

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address) // freeAddress has made it
	return port
}

// writeFiles creates a directory with the given files.
func writeFiles(dir string, files map[string]string) error {
	err := os.MkdirAll(dir, 0o700)
	for name, text := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	return err
}

const natsConfig = `server_name: n%d
listen: %s
jetstream { store_dir: %q%s }
mqtt { listen: %s, stream_replicas: %d, max_ack_pending: 1024 }
`

func (b *bench) startNATS(c *contender, program string, size int) (err error) {
	if c.nodes, err = b.prepare(size, 0); err != nil {
		return err
	}
	version, err := exec.CommandContext(b.ctx, program, "--version").Output()
	if err != nil {
		return err
	}
	sync := ", sync_interval: always"
	if strings.Contains(string(version), " v2.9.") { // as in Debian 12; it lacks that setting
		sync, c.name = "", c.name+" 2.9, without syncs"
	}
	var routes []string
	for _, n := range c.nodes {
		routes = append(routes, fmt.Sprintf(`"nats://%s"`, n.link))
	}
	for i, n := range c.nodes {
		config := fmt.Sprintf(natsConfig, i+1, n.HTTP, n.Dir, sync, n.MQTT, size)
		if size > 1 {
			config += fmt.Sprintf("cluster { name: bench, listen: %s, routes: [%s] }\n", n.link, strings.Join(routes, ", "))
		}
		if err := writeFiles(n.Dir, map[string]string{"nats.conf": config}); err != nil {
			return err
		}
		if err := n.launch(exec.CommandContext(b.ctx, program, "--config", filepath.Join(n.Dir, "nats.conf"))); err != nil {
			return err
		}
	}
	return b.awaitClients(c.nodes)
}

const rabbitMQConfig = `listeners.tcp = none
distribution.listener.interface = 127.0.0.1
cluster_formation.peer_discovery_backend = classic_config
mqtt.listeners.tcp.default = %s
mqtt.durable_queue_type = quorum
mqtt.prefetch = 128
mqtt.tcp_listen_options.nodelay = true
stomp.listeners.tcp.default = %s
`

// startRabbitMQ expects Erlang's programs next to rabbitmq-server, or in PATH.
func (b *bench) startRabbitMQ(c *contender, program string, size int) (err error) {
	nodes, err := b.prepare(size+1, 0)
	if err != nil {
		return err
	}
	epmd := nodes[size] // Erlang would otherwise start a daemon that outlives the benchmark
	c.nodes, b.helpers = nodes[:size], append(b.helpers, epmd)
	env := append(os.Environ(), "PATH="+filepath.Dir(program)+string(os.PathListSeparator)+os.Getenv("PATH"),
		"ERL_EPMD_ADDRESS=127.0.0.1", "ERL_EPMD_PORT="+portOf(epmd.link))
	cmd := exec.CommandContext(b.ctx, "env", "epmd")
	cmd.Env = env
	if err := epmd.launch(cmd); err != nil {
		return err
	}
	members := ""
	for i := range size {
		members += fmt.Sprintf("cluster_formation.classic_config.nodes.%d = n%[1]d@localhost\n", i+1)
	}
	for i, n := range c.nodes {
		if err := writeFiles(n.Dir, map[string]string{
			"rabbitmq.conf": fmt.Sprintf(rabbitMQConfig, n.MQTT, n.HTTP) + members, "enabled_plugins": "[rabbitmq_mqtt, rabbitmq_stomp].\n", ".erlang.cookie": "benchmark",
		}); err != nil {
			return err
		}
		cmd := exec.CommandContext(b.ctx, program)
		cmd.Dir = n.Dir
		cmd.Env = append(env[:len(env):len(env)], "HOME="+n.Dir, fmt.Sprintf("RABBITMQ_NODENAME=n%d@localhost", i+1), "RABBITMQ_DIST_PORT="+portOf(n.link),
			"RABBITMQ_CONFIG_FILE="+filepath.Join(n.Dir, "rabbitmq.conf"), "RABBITMQ_ENABLED_PLUGINS_FILE="+filepath.Join(n.Dir, "enabled_plugins"),
			"RABBITMQ_MNESIA_BASE="+filepath.Join(n.Dir, "data"), "RABBITMQ_LOG_BASE="+n.Dir,
			"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=+sbwt none +sbwtdcpu none +sbwtdio none",
			"RUNNING_UNDER_SYSTEMD=true") // the script then replaces itself with the server
		if err := n.launch(cmd); err != nil {
			return err
		}
	}
	return b.awaitClients(c.nodes)
}

// replicatedBroker is a broker that syncs its queues to disk, and can replicate them.
type replicatedBroker struct {
	name, program string
	start         func(c *contender, program string, size int) error
}

// installed returns the brokers that have a program.
func installed(all ...replicatedBroker) []replicatedBroker {
	return slices.DeleteFunc(all, func(r replicatedBroker) bool { return r.program == "" })
}

// replicatedPeers returns the brokers that -rabbitmq and -nats name.
func (b *bench) replicatedPeers() []replicatedBroker {
	return installed(replicatedBroker{"RabbitMQ", b.rabbitMQ, b.startRabbitMQ}, replicatedBroker{"nats-server", b.nats, b.startNATS})
}

// standalonePeer is a broker that runs as one process, and keeps its queues in memory.
type standalonePeer struct {
	name, program string
	config        string // with a verb for the port
}

const flashMQConfig = `allow_anonymous true
log_level error
max_qos_msg_pending_per_client 65535
max_qos_bytes_pending_per_client 100000000
client_max_write_buffer_size 16777216
listen {
  protocol mqtt
  inet_protocol ip4
  inet4_bind_address 127.0.0.1
  port %s
  tcp_nodelay true
}
`

const mosquittoConfig = `allow_anonymous true
log_type error
set_tcp_nodelay true
persistence false
max_inflight_messages 32767
max_queued_messages 0
listener %s 127.0.0.1
`

// standalonePeers returns the brokers that -flashmq and -mosquitto name. FlashMQ runs twice, because one thread often needs less
// CPU time than its default of one for each CPU.
func (b *bench) standalonePeers() []standalonePeer {
	all := []standalonePeer{
		{"FlashMQ", b.flashMQ, flashMQConfig},
		{"FlashMQ with one thread", b.flashMQ, "thread_count 1\n" + flashMQConfig},
		{"mosquitto", b.mosquitto, mosquittoConfig},
	}
	return slices.DeleteFunc(all, func(p standalonePeer) bool { return p.program == "" })
}

// startPeer starts peer as the only node of f.
func (f *fleet) startPeer(peer standalonePeer) (err error) {
	if f.nodes, err = f.prepare(1, 0); err != nil {
		return err
	}
	n := f.nodes[0]
	if err := writeFiles(n.Dir, map[string]string{"broker.conf": fmt.Sprintf(peer.config, portOf(n.MQTT))}); err != nil {
		return err
	}
	if err := n.launch(exec.CommandContext(f.ctx, peer.program, "-c", filepath.Join(n.Dir, "broker.conf"))); err != nil {
		return err
	}
	return f.awaitClients(f.nodes)
}
