# The image of your app. production.md explains it. Build the program first:
#
#   CGO_ENABLED=0 GOOS=linux go build -tags leat_production,timetzdata -trimpath -o app .
#   cp /etc/ssl/certs/ca-certificates.crt .
FROM scratch
COPY ca-certificates.crt /etc/ssl/certs/
COPY app /app
USER 65532:65532
EXPOSE 8080
# The program is process 1, so it gets SIGTERM and commits before it ends.
ENTRYPOINT ["/app", "--http=:8080", "--data-dir=/data"]
