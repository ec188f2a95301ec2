# Your app's image; see production.md. Build the program first:
#
#   CGO_ENABLED=0 GOOS=linux go build -tags leat_production,timetzdata -trimpath -o app .
#   cp /etc/ssl/certs/ca-certificates.crt .
FROM scratch
COPY ca-certificates.crt /etc/ssl/certs/
COPY app /app
USER 65532:65532
EXPOSE 8080
# The program runs as PID 1, so it receives SIGTERM and commits before it exits.
ENTRYPOINT ["/app", "--http=:8080", "--data-dir=/data"]
