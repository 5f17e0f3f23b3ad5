"""Builds the guest and the container images, each into a disk. Unchanged ones are kept in .deps/debian.

Under emulation, an engine takes minutes to unpack an image. It therefore loads the image's configuration with one layer that has
only a marker file, and the guest mounts the image's disk over that layer.
"""

import hashlib
import io
import json
import shlex
import shutil
import tarfile
from pathlib import Path

from tests.package import rootfs
from tests.package.installation import DEPLOY, ROOT, SERVICES, VERSION

HERE = Path(__file__).resolve().parent
DISKS = rootfs.CACHE / "disks"


def digest(data):
    return hashlib.sha256(data).hexdigest()


def archive(files):
    with tarfile.open(fileobj=(data := io.BytesIO()), mode="w") as tar:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    return data.getvalue()


def label(image):
    """Names the image's disk and its marker. Images that differ only in their configuration share them."""
    return digest(json.dumps(image["rootfs"]).encode())[:16]


def loadable(images):
    """An archive for `docker load` and `ctr images import`."""
    files, manifest = {}, []
    for tag, image in images.items():
        layer, name = archive({f"{label(image)}.marker": b""}), digest(tag.encode())
        config = {key: image[key] for key in ("architecture", "os", "config")}
        config["rootfs"] = {"type": "layers", "diff_ids": [f"sha256:{digest(layer)}"]}
        files |= {f"{name}.tar": layer, f"{name}.json": json.dumps(config).encode()}
        manifest.append({"Config": f"{name}.json", "RepoTags": [tag], "Layers": [f"{name}.tar"]})
    return archive(files | {"manifest.json": json.dumps(manifest).encode()})


def build_images(builder, release, folder):
    """Returns the configuration of each tag."""
    shop = shutil.copytree(DEPLOY / "python", folder / "shop")
    shutil.copy(HERE / "app.py", shop)
    package = f"--build-context=package={release.resolve()}"
    images = {
        tag: builder.build(source / "Containerfile", context, tag, *flags)
        for tag, source, context, *flags in (
            (f"holdfast:{VERSION}", DEPLOY, ROOT, package),
            ("holdfast-dev-holdfast:latest", DEPLOY, ROOT, package, "--target=dev"),
            ("holdfast-pod:latest", DEPLOY / "python", DEPLOY / "python"),
            ("shop:v1", shop, shop),
            ("stand-in:latest", HERE / "stand-ins", HERE / "stand-ins"),
        )
    }
    shop, plain = images["shop:v1"], images[f"holdfast:{VERSION}"]
    for version in "v1", "v2":
        images[f"shop:{version}"] = shop | {
            "config": shop["config"] | {"Env": [*shop["config"]["Env"], f"RELEASE={version}"]}
        }
    images["pause:1"] = plain | {
        "config": {"User": "65535", "Entrypoint": ["/usr/bin/tini-static", "--", "/usr/bin/sleep", "infinity"]}
    }
    images |= {f"holdfast-{name}:latest": images["holdfast-pod:latest"] for name in ("setup", "console", "app")}
    return images | {SERVICES[name]["image"]: images["stand-in:latest"] for name in ("postgres", "kafka", "redis")}


def build(release, folder):
    """Returns the folder with the guest's disk and kernel, and the images' disks. The guest needs what it adds to folder/files."""
    builder = rootfs.Builder(rootfs.CACHE / "buildah")

    def disk(tag, image, size, more=""):
        target = DISKS / label(image)
        if not target.exists():
            part = shlex.quote(str(target.with_suffix(".part")))
            make = f'mkfs.ext4 -qF -O ^has_journal -L {target.name} -d "$root" disk {size}'
            builder.with_files(tag, f"mkdir -p {part}; cd {part}; {make}; {more}")
            target.with_suffix(".part").rename(target)
        return target

    node = builder.build(HERE / "node/Containerfile", HERE / "node", "node")
    guest = disk("node", node, "10G", 'cp "$root"/boot/vmlinuz-* kernel; cp "$root"/boot/initrd.img-* initrd')
    images = build_images(builder, release, folder)
    disks = {disk(tag, image, "2G") for tag, image in images.items()}
    for unused in set(DISKS.iterdir()) - disks - {guest}:
        shutil.rmtree(unused)
    builder.buildah("rm", "--all")  # an interrupted build leaves its containers
    builder.buildah("rmi", "--prune")
    (folder / "files/images.tar").write_bytes(loadable(images))
    (folder / "files/shop.label").write_text(label(images["shop:v1"]))
    return guest, sorted(each / "disk" for each in disks)
