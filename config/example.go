package config

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
)

const exampleHead = `## Lacewing configuration. Use it with: lacewing --config FILE
##
## Each setting is shown with its default value. To change one, remove the leading # and edit the value.
## A comment must be on its own line, and values are not quoted.
`

// commonSettings is the short example: the keys that most installations need.
var commonSettings = []struct {
	comment string
	keys    []string
}{
	{"The node's name, and the directory for its data. In a cluster, other nodes connect to the host after the @.",
		[]string{"node.name", "node.data_dir"}},
	{"MQTT listeners: a port, host:port, or off.",
		[]string{"listener.tcp.external", "listener.ssl.external", "listener.ws.external", "listener.wss.external"}},
	{"The TLS listener's certificate and private key. Without them, the node generates a self-signed certificate.",
		[]string{"listener.ssl.external.certfile", "listener.ssl.external.keyfile"}},
	{"With auto, clients on other machines need a login. Add one with: lacewing ctl users add NAME",
		[]string{"mqtt.allow_anonymous"}},
	{"The file of access rules (ACL), and what happens if no rule matches. auto denies once there is an allow rule.",
		[]string{"mqtt.acl_file", "mqtt.acl_nomatch"}},
	{"The web console, and the initial password of its user admin. The default password works only from this machine.",
		[]string{"dashboard.listener.http", "dashboard.default_user.password"}},
	{"How long an offline client's persistent session is kept, and how many messages are queued for it.",
		[]string{"zone.external.session_expiry_interval", "zone.external.max_mqueue_len"}},
	{"For a cluster, give every node the same secret cookie, set the discovery to static, and list all nodes as seeds.",
		[]string{"node.cookie", "cluster.discovery", "cluster.static.seeds"}},
	{"Minimum level to log: debug, info, warning or error.",
		[]string{"log.level"}},
}

// ShortExample writes a configuration file with only the most common keys, commented out at their defaults.
func (t *Table) ShortExample(w io.Writer) error {
	var b bytes.Buffer
	t.writeCommonSettings(&b)
	b.WriteString("\n## For all other keys, run: lacewing config example\n")
	return flushExample(w, &b)
}

// Example writes a configuration file with every key commented out at its default. It begins with the keys of
// [Table.ShortExample]. No setting appears twice, so editing one line cannot be undone by another.
func (t *Table) Example(w io.Writer) error {
	var b bytes.Buffer
	common := t.writeCommonSettings(&b)
	b.WriteString("\n## Most installations need nothing below this line. The rest of the file documents every key.\n")
	group := ""
	for _, k := range t.grouped() {
		if g := groupOf(k); g != group {
			group = g
			rule := strings.Repeat("-", 70)
			fmt.Fprintf(&b, "\n##%s\n## %s\n##%s\n", rule, group, rule)
		}
		b.WriteByte('\n')
		writeComment(&b, k.Doc)
		writeComment(&b, "Type: "+k.typeText())
		write := func(name, value string) {
			if slices.Contains(common, name) {
				writeComment(&b, "See "+name+" at the top of this file.")
			} else {
				writeSetting(&b, name, value)
			}
		}
		switch _, named := k.Named[k.For]; {
		case k.For != "" && !named:
			write(instanceName(k.Name, k.For), k.Default)
		case len(k.Named) == 0:
			write(k.Name, k.Default)
		}
		for _, instance := range sortedKeys(k.Named) {
			write(instanceName(k.Name, instance), k.Named[instance])
		}
	}
	return flushExample(w, &b)
}

// writeCommonSettings writes the short example and returns the keys in it.
func (t *Table) writeCommonSettings(b *bytes.Buffer) (written []string) {
	b.WriteString(exampleHead)
	defaults := &Config{table: t}
	for _, section := range commonSettings {
		if !defaults.Has(section.keys[0]) {
			continue // a table without the core keys
		}
		b.WriteByte('\n')
		writeComment(b, section.comment)
		for _, name := range section.keys {
			writeSetting(b, name, defaults.must(name).value.raw)
		}
		written = append(written, section.keys...)
	}
	return written
}

func writeSetting(b *bytes.Buffer, name, value string) {
	fmt.Fprintf(b, "# %s\n", strings.TrimRight(name+" = "+value, " "))
}

// writeComment writes text as comment lines of at most 120 columns.
func writeComment(b *bytes.Buffer, text string) {
	line := "##"
	for word := range strings.FieldsSeq(text) {
		if len(line)+1+len(word) > 120 && line != "##" {
			b.WriteString(line + "\n")
			line = "##"
		}
		line += " " + word
	}
	b.WriteString(line + "\n")
}

func flushExample(w io.Writer, b *bytes.Buffer) error {
	if _, err := b.WriteTo(w); err != nil {
		return fmt.Errorf("write the example: %w", err)
	}
	return nil
}
