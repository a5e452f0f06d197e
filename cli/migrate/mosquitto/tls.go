package mosquitto

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
	"github.com/lacewing-mqtt/lacewing/internal/textfile"
)

// defaultCiphers are the suites of OpenSSL's default that Go has. Go prefers those with forward secrecy, whatever their order.
const defaultCiphers = "ECDHE-ECDSA-AES128-GCM-SHA256,ECDHE-RSA-AES128-GCM-SHA256,ECDHE-ECDSA-AES256-GCM-SHA384,ECDHE-RSA-AES256-GCM-SHA384," +
	"ECDHE-ECDSA-CHACHA20-POLY1305,ECDHE-RSA-CHACHA20-POLY1305,ECDHE-ECDSA-AES128-SHA,ECDHE-RSA-AES128-SHA,ECDHE-ECDSA-AES256-SHA,ECDHE-RSA-AES256-SHA," +
	"ECDHE-ECDSA-AES128-SHA256,ECDHE-RSA-AES128-SHA256,AES128-GCM-SHA256,AES256-GCM-SHA384,AES128-SHA256,AES128-SHA,AES256-SHA"

// listenerTLS translates a listener's TLS options, and reports whether all required files were found.
func (r *reader) listenerTLS(l *listener, key string) bool {
	required := l.flag("require_certificate", false)
	s := l.section
	if !required { // nothing looks into the directory
		s.value("capath")
		s = slices.DeleteFunc(slices.Clone(s), func(o *option) bool { return o.name == "capath" })
	}
	r.tls(s, "", key)
	if version := s.word("tls_version"); s.value("ciphers") == "" && version != "tlsv1.1" && version != "tlsv1" { // Lacewing's default has them for those
		r.set("cipher suites for old devices", key+".ciphers", defaultCiphers)
	}
	has := func(name string) bool { return r.inv.Files[key+name] != nil }
	if required {
		r.set("require_certificate", key+".verify", "verify_peer")
		r.turnOn("require_certificate", key+".fail_if_no_peer_cert")
	}
	r.certificateNames(l, key, required && has(".cacertfile"))
	crl := l.value("crlfile")
	if crl != "" && !required {
		r.left(inventory.Certificates, crl, 1, "the revocation list has no effect without require_certificate", "")
	} else if crl != "" {
		r.importPEM(crl, key+".crlfile", readCRL)
		r.cite(key+".crlfile", "crlfile")
	}
	return has(".certfile") && has(".keyfile") && (!required || has(".cacertfile") && (crl == "" || has(".crlfile")))
}

// certificateNames makes a listener take usernames from certificates, if it does so in mosquitto. A verified one replaces the password.
func (r *reader) certificateNames(l *listener, key string, isVerified bool) {
	option, form := "use_identity_as_username", l.identity()
	if form == "dn" {
		option, form = "use_subject_as_username", "rfc2253"
	}
	r.set(option, key+".peer_cert_as_username", form)
	if form != "" && isVerified {
		r.turnOn(option, key+".peer_cert_login")
	}
}

// tls translates the TLS options that listeners and bridges share. prefix is the prefix of the option names.
func (r *reader) tls(s section, prefix, key string) {
	for _, f := range [][2]string{{"certfile", "certfile"}, {"keyfile", "keyfile"}, {"cafile", "cacertfile"}, {"capath", "cacertfile"}} {
		name, key := s.value(prefix+f[0]), key+"."+f[1]
		if name == "" {
			continue
		}
		read := readPEM
		if f[0] == "capath" {
			read = readCAPath
			if _, err := read(r.locate(name)); err != nil && r.inv.Files[key] != nil {
				r.left(inventory.Certificates, name, 1, "it adds no CA to "+prefix+"cafile: "+config.FileError(err).Error(), "")
				continue
			}
		}
		r.importPEM(name, key, read)
		r.cite(key, prefix+f[0])
	}
	version := s.word(prefix + "tls_version")
	if version != "" && version != "tlsv1.3" {
		version = "tlsv1.3," + version
	}
	r.set(prefix+"tls_version", key+".tls_versions", version)
	if ciphers := s.value(prefix + "ciphers"); ciphers != "" {
		if strings.ContainsAny(ciphers, "!+@") || !strings.Contains(ciphers, "-") || strings.Contains(ciphers, ":-") {
			r.left(inventory.Settings, prefix+"ciphers", 1, "OpenSSL cipher expressions are not supported, so secure defaults apply", "list the cipher suites in "+key+".ciphers if you need specific ones")
		} else {
			r.setApproximate(prefix+"ciphers", key+".ciphers", strings.ReplaceAll(ciphers, ":", ","), "unsupported cipher suites are ignored")
		}
	}
}

// importPEM appends the named file or directory to the imported file of a key.
func (r *reader) importPEM(name, key string, read func(path string) ([]byte, error)) {
	path := r.locate(name)
	data, err := read(path)
	if err != nil {
		r.unreadable(inventory.Certificates, name, err)
		return
	}
	r.noteInput(path)
	if info, err := os.Stat(path); err == nil && !info.IsDir() && r.inv.Files[key] == nil {
		r.inv.Paths[key] = path
		r.whole(inventory.Certificates, name, 1, "becomes "+key)
	} else {
		delete(r.inv.Paths, key)
		r.changed(inventory.Certificates, name, 1, "becomes "+key+", which is a copy that later changes do not reach", "set "+key+" to one file with all CAs")
	}
	r.inv.Files[key] = append(r.inv.Files[key], data...)
}

// readCRL reads a file with at least one revocation list. Like mosquitto, it accepts only PEM.
func readCRL(path string) ([]byte, error) {
	data, err := readPEM(path)
	if err == nil && !strings.Contains(string(data), "-----BEGIN X509 CRL-----") {
		return nil, errors.New("the file contains no revocation list")
	}
	return data, err
}

func readPEM(path string) ([]byte, error) {
	data, err := readFile(path, maxPEM)
	if err != nil {
		return nil, err
	}
	switch blocks, err := certfile.Blocks(data); {
	case err != nil:
		return nil, err
	case len(blocks) == 0:
		return nil, errors.New("not in PEM format")
	case strings.Contains(blocks[0].Type+blocks[0].Headers["Proc-Type"], "ENCRYPTED"):
		return nil, errors.New("the key is encrypted with a passphrase")
	}
	return []byte(strings.TrimSpace(textfile.Decode(data)) + "\n"), nil
}

// readCAPath concatenates the CA certificates that OpenSSL would trust in a directory, which are the files named by
// their hash.
func readCAPath(dir string) (all []byte, err error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		if isHashName(f.Name()) {
			data, _ := readPEM(filepath.Join(dir, f.Name())) // OpenSSL opens a file only for a certificate of that CA, which it then rejects
			all = append(all, data...)
		}
	}
	if all == nil {
		return nil, errors.New("the directory contains no readable certificates with hash names; run openssl rehash on it")
	}
	return all, nil
}

func isHashName(name string) bool {
	matches, _ := filepath.Match("????????.[0-9]", name) // the pattern is valid
	return matches
}
