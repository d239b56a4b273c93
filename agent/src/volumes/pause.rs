//! Prepares, pauses and resumes the real pods of a copy.
//!
//! It freezes their containers' cgroups. Fencing also freezes the pod's own, so a thaw here never undoes that. containerd answers the kubelet
//! from its own records, in which a frozen container is running.

use super::dumps::Run;
use super::failure::{Limit, Result};
use super::guard::{self, Duty, Guard, Launch};
use super::hooks::Hook;
use super::instant::{Pods, Preparation};
use super::pods::User;
use crate::context::Context;
use crate::host::boot_clock;
use crate::host::cgroups::Cgroup;
use nix::errno::Errno;
use quorate_proto::v1::{Code, Problem};
use std::collections::HashSet;
use std::io::ErrorKind;
use std::time::Duration;
use tokio::runtime::Handle;

/// Freezing takes a few milliseconds, unless a process waits for the disk.
const FREEZE_POLL: Duration = Duration::from_millis(2);

pub type Find<'a> = &'a dyn Fn() -> Result<Vec<User>>;

pub struct Pause<'a> {
    context: &'a Context,
    find: Find<'a>,
    launch: Launch,
    users: Vec<User>,
    guard: Option<Guard>,
    duty: Duty,
}

impl<'a> Pause<'a> {
    pub fn new(context: &'a Context, find: Find<'a>, launch: Launch) -> Result<Self> {
        Ok(Pause {
            context,
            find,
            launch,
            users: find()?,
            guard: None,
            duty: Duty::default(),
        })
    }

    fn writers(&self) -> impl Iterator<Item = &User> {
        self.users.iter().filter(|it| it.writes)
    }

    /// Gives the guard the duty as it is now, to be done if it has not changed `within` that time.
    fn announce(&mut self, within: Duration) -> Result<()> {
        self.duty.deadline_ms = boot_clock::now_ms().saturating_add(within.as_millis() as u64);
        self.guard.as_ref().map_or(Ok(()), |it| it.set(&self.duty))
    }

    fn check_guard(&self) -> Result<()> {
        self.guard.as_ref().map_or(Ok(()), Guard::check)
    }

    /// False if it has failed and may.
    fn run(&self, hook: &Hook) -> Result<bool> {
        match Handle::current().block_on(hook.run(&self.context.paths)) {
            Ok(()) => Ok(true),
            Err(problem) if hook.may_fail => {
                self.context.warn(problem);
                Ok(false)
            }
            Err(problem) => Err(problem.into()),
        }
    }

    /// Returns the pod's own command, if it has succeeded.
    fn prepare_one(&mut self, user: &User) -> Result<Option<Run>> {
        if user.hooks.are_skipped {
            let pod = &user.name;
            self.context.warn(format!(
                "the backup commands of the pod {pod} are skipped, because they would freeze the node's whole disk; the pod is paused instead"
            ));
        }
        self.duty.owed.extend(user.hooks.post.clone());
        self.announce(self.context.time_left())?;
        self.check_guard()?;
        let Some(hook) = &user.hooks.pre else {
            return Ok(None);
        };
        let (has_succeeded, run) = Run::observe(hook.command(), || self.run(hook));
        Ok(has_succeeded?.then_some(run))
    }
}

impl Pods for Pause<'_> {
    fn mapped(&self) -> Result<HashSet<u64>> {
        let mut inodes = HashSet::new();
        for process in self.writers().flat_map(|it| it.cgroup.processes()) {
            match std::fs::read(format!("/proc/{process}/maps")) {
                Ok(maps) => inodes.extend(writable_inodes(&String::from_utf8_lossy(&maps))),
                Err(error) if has_exited(&error) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(inodes)
    }

    fn prepare(&mut self, limit: &Limit) -> Result<Preparation> {
        // The first pass may have outlasted a pod.
        self.users = (self.find)()?;
        if !self.users.is_empty() {
            self.duty.pods = self.users.iter().map(|it| it.cgroup.clone()).collect();
            self.announce(self.context.time_left())?;
            self.guard = Some(Guard::start(
                &self.context.paths,
                &self.duty,
                self.launch,
                limit,
            )?);
        }
        let mut commands = Vec::new();
        for user in self.users.clone() {
            limit.check()?;
            let command = self.prepare_one(&user)?;
            commands.extend(user.writes.then_some(command));
        }
        let tolerance = self.writers().map(|it| it.tolerance).min();
        Ok(
            tolerance.map_or(Preparation::Idle, |tolerance| Preparation::Running {
                tolerance,
                commands: commands.into_iter().collect(),
            }),
        )
    }

    fn check_same(&self) -> Result<()> {
        let is_known = |now: &User| self.users.iter().any(|it| it.uid == now.uid);
        let mut present = (self.find)()?.into_iter();
        let Some(new) = present.find(|it| it.writes && !is_known(it)) else {
            return Ok(());
        };
        let what = "a pod has started while its volume was copied";
        let problem = Problem::new(Code::VolumeInconsistent, what).at(format!("pod {}", new.name));
        Err(problem.next("try again").into())
    }

    fn are_held(&self) -> bool {
        !self.duty.owed.is_empty()
    }

    fn freeze(&mut self, at_most: Duration, limit: &Limit) -> Result<()> {
        let containers = self.writers().flat_map(|it| it.cgroup.containers());
        // One that somebody else has frozen must stay so.
        self.duty.frozen = containers.filter(|it| !it.freezes_itself()).collect();
        self.announce(at_most)?;
        self.check_guard()?;
        loop {
            // With cgroup v1, a process that starts meanwhile may need another request.
            for container in &self.duty.frozen {
                if let Err(error) = container.freeze()
                    && container.path().exists()
                {
                    return Err(error.into());
                }
            }
            if !self.duty.frozen.iter().any(runs) {
                return Ok(());
            }
            limit.check()?;
            std::thread::sleep(FREEZE_POLL);
        }
    }

    fn check_frozen(&self) -> Result<()> {
        let mut containers = self.writers().flat_map(|it| it.cgroup.containers());
        let has_run = containers.any(|it| runs(&it));
        self.check_guard()?;
        if has_run {
            let what = "a container has started or resumed while its volume was copied";
            return Err(Problem::new(Code::VolumeInconsistent, what)
                .next("try again")
                .into());
        }
        Ok(())
    }

    fn thaw(&mut self) -> Result<()> {
        guard::thaw(&self.duty.frozen)?;
        self.duty.frozen.clear();
        self.announce(self.context.time_left())
    }

    fn finish(&mut self, limit: &Limit) -> Result<()> {
        // A guard that has stepped in has also undone what the commands prepared.
        let mut result = self.thaw().and(self.check_guard());
        while let Some(hook) = self.duty.owed.last() {
            // The process of a cancelled order ends at once, and cuts off a command. The guard runs it instead.
            limit.check()?;
            result = result.and(self.run(hook).map(|_| ()));
            limit.check()?;
            self.duty.owed.pop();
            result = result.and(self.announce(self.context.time_left()));
        }
        self.guard = None;
        result
    }
}

fn runs(container: &Cgroup) -> bool {
    !container.is_frozen() && container.path().exists()
}

fn has_exited(error: &std::io::Error) -> bool {
    error.kind() == ErrorKind::NotFound || error.raw_os_error() == Some(Errno::ESRCH as i32)
}

/// The inodes of a process's shared and writable mappings. The device is ignored, because some file systems show another one here.
pub(super) fn writable_inodes(maps: &str) -> impl Iterator<Item = u64> {
    maps.lines().filter_map(|line| {
        let mut fields = line.split_ascii_whitespace();
        let access = fields.nth(1)?;
        let inode = fields.nth(2)?;
        inode
            .parse()
            .ok()
            .filter(|_| access.contains('w') && access.ends_with('s'))
    })
}

#[cfg(test)]
mod tests;
