package certs

import (
	"errors"
	"os"
	"path/filepath"
)

// Files names PEM files.
type Files struct {
	// KeyStore contains this process's certificate chain. It is optional for clients.
	KeyStore string
	// Key contains the private key, which must not be encrypted. Default: KeyStore.
	Key string
	// TrustStore contains the trusted certificate authorities. If it isn't set, clients use the system roots, and servers
	// trust no client certificates.
	TrustStore string
}

// FilesIn returns the names of the files that [Authority.Write] writes to dir.
func FilesIn(dir string) Files {
	return Files{KeyStore: filepath.Join(dir, "keystore.pem"), TrustStore: filepath.Join(dir, "ca.pem")}
}

// Write issues a certificate, and creates or replaces the key store and the trust store in dir.
func (a *Authority) Write(dir string, r Request) (Files, error) {
	files := FilesIn(dir)
	keyStore, err := a.Issue(r)
	if err != nil {
		return files, err
	}
	if err := WriteFile(files.TrustStore, a.TrustStore()); err != nil {
		return files, err
	}
	return files, WriteFile(files.KeyStore, keyStore)
}

// WriteFile creates or replaces a file atomically. Only the owner can read the file and the
// directories that it creates.
func WriteFile(name string, data []byte) error {
	dir := filepath.Dir(name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	file, err := os.CreateTemp(dir, ".new-*")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	_, err = file.Write(data)
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}
	return os.Rename(file.Name(), name)
}
