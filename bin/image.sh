#!/bin/bash
# Builds the container image from the programs in the tar.gz of bin/dist.sh, and saves it beside that package.
# Usage: bin/image.sh    DIST is as in bin/dist.sh; CONTAINER_ENGINE names docker or podman, and makes it required.
set -euo pipefail
cd "$(dirname "$0")/.."

dist=${DIST:-${CARGO_TARGET_DIR:-target}/dist}
version=$(sed -n 's/^version = //p' version.ini)
name=placement-center-$version-linux-$(uname -m)
# The full name, because Podman would save the short one under localhost/, where Docker Compose does not look.
tag=docker.io/library/placement-center:$version

engine=${CONTAINER_ENGINE:-}
for candidate in docker podman; do
  if [[ -z $engine ]] && "$candidate" info >/dev/null 2>&1; then
    engine=$candidate
  fi
done
if [[ -z $engine ]]; then
  echo "image.sh: no image: neither docker nor podman works on this machine" >&2
  exit 0
fi

work=$(mktemp --directory)
trap 'rm -rf "$work"' EXIT
mkdir "$work/programs"
tar --extract --file "$dist/$name.tar.gz" --directory "$work/programs" --strip-components=1 "$name/bin"
# The directory takes the place of the Dockerfile's stage that compiles. Podman's own format would drop HEALTHCHECK.
BUILDAH_FORMAT=docker "$engine" build --file packaging/Dockerfile --build-context "build=$work" --tag "$tag" .
if ! "$engine" run --rm --network=none "$tag" --version; then
  echo "image.sh: the server does not run in the image; it must be built with the C library of Debian 12" >&2
  exit 1
fi
"$engine" save "$tag" | gzip >"$dist/$name.image.tar.gz"
(cd "$dist" && sha256sum "$name.image.tar.gz" >"$name.image.tar.gz.sha256")
echo "$dist/$name.image.tar.gz"
