//! What etcd asks of its disk, served from a directory of ours.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fuser::{
    Errno, FallocateFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo, LockOwner, Mode, OpenFlags, Owner,
    RenameFlags, ReplyAttr, ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyWrite, Request, SecurityContext, SetAttr,
    WriteFlags,
};
use parking_lot::Mutex;

use super::steps::{Action, Role};
use super::{Refusal, Shared, SyncScope};
use crate::protocol::trigger::{FileKind, TriggerEvent};
use crate::protocol::{StorageTap, WalTap};

/// How long the kernel may cache names and attributes: not at all, because faults change the storage without its knowledge.
const VALID: Duration = Duration::ZERO;

pub(super) struct Files {
    storage: PathBuf,
    disk: Arc<Shared>,
    /// By their handles, which are the numbers that this process has them open by.
    open: Mutex<HashMap<u64, Open>>,
}

/// A file that etcd has open.
#[derive(Clone)]
struct Open {
    number: u64,
    file: Arc<File>,
}

/// The numbers that the kernel knows files by. A member has few files, so that no number is forgotten before its file is removed.
#[derive(Debug)]
pub(super) struct Names {
    paths: HashMap<u64, PathBuf>,
    last: u64,
}

impl Default for Names {
    fn default() -> Self {
        Self { paths: HashMap::from([(INodeNo::ROOT.0, PathBuf::new())]), last: INodeNo::ROOT.0 }
    }
}

impl Names {
    /// Every file gets a new number when the kernel looks it up again.
    pub(super) fn forget(&mut self) {
        self.paths.retain(|number, _| *number == INodeNo::ROOT.0);
    }

    fn number(&mut self, path: &Path) -> u64 {
        if let Some((number, _)) = self.paths.iter().find(|(_, known)| *known == path) {
            return *number;
        }
        self.last += 1;
        self.paths.insert(self.last, path.to_owned());
        self.last
    }

    fn remove(&mut self, path: &Path) {
        self.paths.retain(|_, known| *known != path);
    }

    /// A file has another name, and everything below it too.
    fn rename(&mut self, from: &Path, to: &Path) {
        self.remove(to);
        for path in self.paths.values_mut() {
            if let Ok(below) = path.strip_prefix(from) {
                *path = to.iter().chain(below).collect();
            }
        }
    }
}

impl Files {
    pub(super) fn new(storage: &Path, disk: &Arc<Shared>) -> Self {
        Self { storage: storage.to_owned(), disk: Arc::clone(disk), open: Mutex::default() }
    }

    /// The path of a file on the disk.
    fn path(&self, file: INodeNo) -> io::Result<PathBuf> {
        self.disk.names.lock().paths.get(&file.0).cloned().ok_or_else(|| nix::errno::Errno::ENOENT.into())
    }

    fn child(&self, directory: INodeNo, name: &OsStr) -> io::Result<PathBuf> {
        Ok(self.path(directory)?.join(name))
    }

    fn attributes(&self, path: &Path) -> io::Result<FileAttr> {
        let attributes = FileAttr::try_from(&fs::symlink_metadata(self.storage.join(path))?)?;
        Ok(FileAttr { ino: INodeNo(self.disk.names.lock().number(path)), ..attributes })
    }

    /// What the kernel wants to know about a file. One that was removed or replaced has no path any more, and may still be open.
    fn attributes_of(&self, file: INodeNo) -> io::Result<FileAttr> {
        if let Some(attributes) = self.path(file).ok().and_then(|path| self.attributes(&path).ok()) {
            return Ok(attributes);
        }
        let open = self.open.lock().values().find(|open| open.number == file.0).cloned().ok_or(nix::errno::Errno::ENOENT)?;
        Ok(FileAttr { ino: file, ..FileAttr::try_from(&open.file.metadata()?)? })
    }

    fn opened(&self, handle: FileHandle) -> io::Result<Open> {
        self.open.lock().get(&handle.0).cloned().ok_or_else(|| nix::errno::Errno::EBADF.into())
    }

    /// Opened for everything, because what a write replaces is read before.
    fn open_file(&self, file: INodeNo) -> io::Result<Open> {
        let path = self.storage.join(self.path(file)?);
        Ok(Open { number: file.0, file: Arc::new(OpenOptions::new().read(true).write(true).open(path)?) })
    }

    /// The kind of an open file, where the protocol is recorded.
    fn kind(&self, handle: FileHandle) -> Option<FileKind> {
        self.disk.observed.get()?;
        FileKind::of(&self.path(INodeNo(self.opened(handle).ok()?.number)).ok()?)
    }

    fn role(&self, number: u64) -> Option<Role> {
        Role::of_file(self.disk.names.lock().paths.get(&number)?)
    }

    /// The tap, if this file is a segment of a WAL that is recorded.
    fn wal_tap(&self, number: u64) -> Option<&WalTap> {
        let observed = self.disk.observed.get()?;
        WalTap::is_segment(&self.path(INodeNo(number)).ok()?).then_some(&observed.wal)
    }

    fn storage_tap(&self) -> Option<&StorageTap> {
        self.disk.observed.get().map(|observed| &observed.storage)
    }

    /// Names need hardly any room.
    fn check_change(&self) -> io::Result<()> {
        if self.disk.state().refusal == Refusal::Failing { Err(nix::errno::Errno::EIO.into()) } else { Ok(()) }
    }

    fn read_at(&self, handle: FileHandle, offset: u64, size: u32) -> io::Result<Vec<u8>> {
        let Open { file, .. } = self.opened(handle)?;
        let mut content = vec![0; size as usize];
        let mut length = 0;
        while let Some(rest) = content.get_mut(length..).filter(|rest| !rest.is_empty()) {
            match file.read_at(rest, offset + length as u64)? {
                0 => break,
                count => length += count,
            }
        }
        content.truncate(length);
        Ok(content)
    }

    fn write_at(&self, handle: FileHandle, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let Open { number, file } = self.opened(handle)?;
        let length = bytes.len() as u64;
        let role = self.role(number);
        self.disk.step(Action::Write, role, bytes)?;
        self.disk.check_write(&file, role, offset + length)?;
        self.disk.cache.lock().contents.before_write(number, &file, offset..offset + length)?;
        if let Some(tap) = self.wal_tap(number) {
            tap.written(number, offset..offset + length);
        }
        file.write_all_at(bytes, offset)
    }

    fn set_length(&self, file: INodeNo, handle: Option<FileHandle>, length: u64) -> io::Result<()> {
        let Open { number, file } = handle.map_or_else(|| self.open_file(file), |handle| self.opened(handle))?;
        self.disk.step(Action::Truncate, self.role(number), &[])?;
        self.check_change()?;
        self.disk.cache.lock().contents.before_resize(number, &file, length)?;
        file.set_len(length)
    }

    fn allocate(&self, handle: FileHandle, offset: u64, length: u64, mode: i32) -> io::Result<()> {
        let Open { number, file } = self.opened(handle)?;
        self.disk.check_write(&file, self.role(number), offset + length)?;
        let new_length = file.metadata()?.len().max(offset + length);
        self.disk.cache.lock().contents.before_resize(number, &file, new_length)?;
        ticketcd_base::platform::current().allocate(&file, mode, offset, length)
    }

    fn sync(&self, handle: FileHandle, scope: SyncScope) -> io::Result<()> {
        let Open { number, file } = self.opened(handle)?;
        let role = self.role(number);
        self.disk.step(Action::Sync, role, &[])?;
        let content_changes = self.disk.cache.lock().contents.count();
        let name_changes = self.disk.cache.lock().directories.count();
        let wal = self.wal_tap(number).map(|tap| (tap, tap.unsynced(number, &file)));
        file.sync_data()?;
        let mut cache = self.disk.complete_sync(role)?;
        if cache.contents.needs_journal(number, content_changes, scope) {
            cache.directories.journal_committed(name_changes);
        }
        cache.contents.synced(number, content_changes);
        cache.directories.file_synced(number, scope, name_changes);
        drop(cache);
        if let Some((tap, records)) = wal {
            tap.synced(records);
        } else if let Some(tap) = self.storage_tap()
            && let Ok(path) = self.path(INodeNo(number))
        {
            tap.synced(&path, &file);
        }
        Ok(())
    }

    fn sync_directory(&self, directory: INodeNo) -> io::Result<()> {
        let path = self.storage.join(self.path(directory)?);
        self.disk.step(Action::Sync, Some(Role::Directory), &[])?;
        let name_changes = self.disk.cache.lock().directories.count();
        self.disk.complete_sync(Some(Role::Directory))?.directories.directory_synced(&path, name_changes);
        Ok(())
    }

    fn make(&self, directory: INodeNo, name: &OsStr, make: impl FnOnce(PathBuf) -> io::Result<()>) -> io::Result<PathBuf> {
        self.check_change()?;
        let mut cache = self.disk.cache.lock();
        let path = self.child(directory, name)?;
        make(self.storage.join(&path))?;
        cache.directories.created(self.disk.names.lock().number(&path), self.storage.join(&path));
        Ok(path)
    }

    fn remove(&self, directory: INodeNo, name: &OsStr, remove: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
        let mut cache = self.disk.cache.lock();
        let path = self.child(directory, name)?;
        cache.directories.remove(&self.storage.join(&path), remove)?;
        cache.contents.forget_removed();
        self.disk.names.lock().remove(&path);
        Ok(())
    }

    fn move_to(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.step(Action::Rename, Role::of_file(from), &[])?;
        self.check_change()?;
        let mut cache = self.disk.cache.lock();
        let mut names = self.disk.names.lock();
        cache.directories.rename(names.number(from), &self.storage.join(from), &self.storage.join(to))?;
        cache.contents.forget_removed();
        names.rename(from, to);
        if let Some(tap) = self.storage_tap() {
            tap.renamed(to);
        }
        Ok(())
    }

    /// Lists a directory in the order of names, from an offset on, as far as the reply has room.
    fn list(&self, directory: INodeNo, offset: u64, reply: &mut ReplyDirectory) -> io::Result<()> {
        let path = self.path(directory)?;
        let mut entries = fs::read_dir(self.storage.join(&path))?.collect::<io::Result<Vec<_>>>()?;
        entries.sort_by_key(fs::DirEntry::file_name);
        for (next, entry) in (1..).zip(entries) {
            let Some(kind) = FileType::from_std(entry.file_type()?) else { continue };
            let file = INodeNo(self.disk.names.lock().number(&path.join(entry.file_name())));
            if next > offset && reply.add(file, next, kind, entry.file_name()) {
                break;
            }
        }
        Ok(())
    }

    /// Replies with what the kernel wants to know about a name.
    fn response_entry(&self, reply: ReplyEntry, path: io::Result<PathBuf>) {
        match path.and_then(|path| self.attributes(&path)) {
            Ok(attributes) => reply.entry(&VALID, &attributes, Generation(0)),
            Err(error) => reply.error(errno_of(error)),
        }
    }
}

/// What a member gets for an error. This program's limit of open files is a limit of the system to it: its own would count as etcd's bug.
fn errno_of(error: io::Error) -> Errno {
    if error.raw_os_error() == Some(Errno::EMFILE.code()) { Errno::ENFILE } else { error.into() }
}

fn response_attributes(reply: ReplyAttr, result: io::Result<FileAttr>) {
    match result {
        Ok(attributes) => reply.attr(&VALID, &attributes),
        Err(error) => reply.error(errno_of(error)),
    }
}

fn response(reply: ReplyEmpty, result: io::Result<()>) {
    match result {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(errno_of(error)),
    }
}

impl Filesystem for Files {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        self.response_entry(reply, self.child(parent, name));
    }

    /// The kernel names no handle when etcd asks for the size of a file that it has open.
    fn getattr(&self, _: &Request, file: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        response_attributes(reply, self.attributes_of(file));
    }

    fn setattr(&self, _: &Request, file: INodeNo, changes: SetAttr, handle: Option<FileHandle>, _: bool, reply: ReplyAttr) {
        let set = || {
            if let Some(length) = changes.size {
                self.set_length(file, handle, length)?;
            }
            if let Some(mode) = changes.mode {
                fs::set_permissions(self.storage.join(self.path(file)?), Permissions::from_mode(mode.bits().into()))?;
            }
            self.attributes_of(file)
        };
        response_attributes(reply, set());
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        self.response_entry(reply, self.make(parent, name, |path| DirBuilder::new().mode((mode - umask).bits().into()).create(path)));
    }

    /// The kernel creates a file with this and opens it, because it cannot do both at once here.
    fn mknod(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        _: FileType,
        mode: Mode,
        umask: Mode,
        _: u32,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let create = |path| OpenOptions::new().write(true).create_new(true).mode((mode - umask).bits().into()).open(path).map(drop);
        self.response_entry(reply, self.make(parent, name, create));
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let removed = self.remove(parent, name, |path| fs::remove_file(path));
        if let Some(tap) = self.storage_tap().filter(|_| removed.is_ok())
            && let Ok(path) = self.child(parent, name)
        {
            tap.removed(&self.storage.join(path));
        }
        response(reply, removed);
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        response(reply, self.remove(parent, name, |path| fs::remove_dir(path)));
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        if !flags.is_empty() {
            return reply.error(Errno::EINVAL);
        }
        let rename = || {
            let from = self.child(parent, name)?;
            let to = self.child(new_parent, new_name)?;
            self.disk.triggering(FileKind::of(&to).map(TriggerEvent::Rename), || self.move_to(&from, &to))
        };
        response(reply, rename());
    }

    fn open(&self, _: &Request, file: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        match self.open_file(file) {
            Ok(open) => {
                if let Some(tap) = self.wal_tap(open.number) {
                    tap.opened(open.number, &open.file);
                } else if let Some(tap) = self.storage_tap()
                    && let Ok(path) = self.path(file)
                {
                    tap.opened(&path, &open.file);
                }
                let handle = u64::from(open.file.as_raw_fd().cast_unsigned());
                self.open.lock().insert(handle, open);
                // Without a flag that keeps it, the kernel drops what it remembers of the file.
                reply.opened(FileHandle(handle), FopenFlags::empty());
            }
            Err(error) => reply.error(errno_of(error)),
        }
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        match self.read_at(handle, offset, size) {
            Ok(content) => reply.data(&content),
            Err(error) => reply.error(errno_of(error)),
        }
    }

    fn write(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        match self.disk.triggering(self.kind(handle).map(TriggerEvent::Write), || self.write_at(handle, offset, data)) {
            // The kernel sends less than 4 GiB at a time.
            Ok(()) => reply.written(u32::try_from(data.len()).unwrap_or(u32::MAX)),
            Err(error) => reply.error(errno_of(error)),
        }
    }

    fn release(&self, _: &Request, _: INodeNo, handle: FileHandle, _: OpenFlags, _: Option<LockOwner>, _: bool, reply: ReplyEmpty) {
        self.open.lock().remove(&handle.0);
        reply.ok();
    }

    fn fsync(&self, _: &Request, _: INodeNo, handle: FileHandle, is_data_only: bool, reply: ReplyEmpty) {
        let scope = if is_data_only { SyncScope::Data } else { SyncScope::All };
        response(reply, self.disk.triggering(self.kind(handle).map(TriggerEvent::Sync), || self.sync(handle, scope)));
    }

    fn fsyncdir(&self, _: &Request, directory: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        response(reply, self.sync_directory(directory));
    }

    fn readdir(&self, _: &Request, directory: INodeNo, _: FileHandle, offset: u64, mut reply: ReplyDirectory) {
        match self.list(directory, offset, &mut reply) {
            Ok(()) => reply.ok(),
            Err(error) => reply.error(errno_of(error)),
        }
    }

    fn fallocate(&self, _: &Request, _: INodeNo, handle: FileHandle, offset: u64, length: u64, mode: FallocateFlags, reply: ReplyEmpty) {
        response(reply, self.allocate(handle, offset, length, mode.bits()));
    }
}
