//! The values that a function works on.

use super::native::Raise;
use super::state::Shared;
use crate::Caller;
use mlua_sys as ffi;
use std::ffi::{CStr, c_int};
use std::marker::PhantomData;

/// The type of a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// There is no value at this place.
    None,
    Nil,
    Boolean,
    Number,
    String,
    Table,
    Function,
    /// Userdata, coroutines.
    Other,
}

impl Kind {
    fn of(number: c_int) -> Kind {
        match number {
            ffi::LUA_TNONE => Kind::None,
            ffi::LUA_TNIL => Kind::Nil,
            ffi::LUA_TBOOLEAN => Kind::Boolean,
            ffi::LUA_TNUMBER => Kind::Number,
            ffi::LUA_TSTRING => Kind::String,
            ffi::LUA_TTABLE => Kind::Table,
            ffi::LUA_TFUNCTION => Kind::Function,
            _ => Kind::Other,
        }
    }

    /// The name that Lua gives it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::None => "no value",
            Kind::Nil => "nil",
            Kind::Boolean => "boolean",
            Kind::Number => "number",
            Kind::String => "string",
            Kind::Table => "table",
            Kind::Function => "function",
            Kind::Other => "userdata",
        }
    }
}

/// Free places that Lua promises to every function (`LUA_MINSTACK`).
const PROMISED: i32 = 20;

/// Gets what a table, the first argument, has for the second one, with metamethods.
///
/// # Safety
/// Lua calls it with these arguments.
unsafe extern "C-unwind" fn get(lua: *mut ffi::lua_State) -> c_int {
    // SAFETY: by this function's contract. If it raises, there is nothing to be dropped.
    unsafe { ffi::lua_gettable_(lua, 1) };
    1
}

/// The values that a function works on, from place 1 on: its arguments, and what it has pushed.
pub(crate) struct Frame<'a> {
    lua: *mut ffi::lua_State,
    /// Places that may still be pushed to without asking.
    free: i32,
    _state: PhantomData<&'a Shared>,
}

impl<'a> Frame<'a> {
    /// The frame of the function that runs.
    ///
    /// # Safety
    /// `lua` is alive for `'a`, memory is granted, and at least [`PROMISED`] places are free.
    pub(super) unsafe fn new(lua: *mut ffi::lua_State) -> Frame<'a> {
        Frame { lua, free: PROMISED, _state: PhantomData }
    }

    pub(super) fn raw(&self) -> *mut ffi::lua_State {
        self.lua
    }

    #[inline]
    pub(super) fn shared(&self) -> &'a Shared {
        // SAFETY: the state is alive for 'a.
        unsafe { Shared::of(self.lua) }
    }

    /// Calls `act` with whoever runs the script; `None` if there is nobody, or it is being called.
    #[inline]
    pub(crate) fn with_caller<R>(
        &mut self,
        act: impl FnOnce(&mut dyn Caller, &mut Frame<'a>) -> R,
    ) -> Option<R> {
        let shared = self.shared();
        shared.with_caller(|caller| act(caller, self))
    }

    /// The last place that is taken; of a function's arguments, their number.
    #[inline]
    pub(crate) fn top(&self) -> i32 {
        // SAFETY: reads only.
        unsafe { ffi::lua_gettop(self.lua) }
    }

    /// Removes all values above this place.
    pub(crate) fn truncate(&mut self, top: i32) {
        assert!((0..=self.top()).contains(&top), "values are only removed");
        // SAFETY: `top` is not above the current one.
        unsafe { ffi::lua_settop(self.lua, top) }
    }

    /// Removes the last value.
    #[inline]
    pub(crate) fn pop(&mut self) {
        self.truncate(self.top() - 1);
    }

    /// The type of a value.
    #[inline]
    pub(crate) fn kind(&self, at: i32) -> Kind {
        assert!(at > 0, "places are counted from 1");
        // SAFETY: beyond the top there is no value, which is a reply too.
        Kind::of(unsafe { ffi::lua_type(self.lua, at) })
    }

    /// A string's bytes; `None` if it is none.
    #[inline]
    pub(crate) fn bytes(&self, at: i32) -> Option<&[u8]> {
        if self.kind(at) != Kind::String {
            return None;
        }
        let mut len = 0;
        // SAFETY: it is a string, which lives for as long as it has its place: the borrow of the
        // frame keeps it there.
        unsafe {
            let start = ffi::lua_tolstring(self.lua, at, &mut len);
            Some(std::slice::from_raw_parts(start.cast(), len))
        }
    }

    /// A number; `None` if it is none.
    #[inline]
    pub(crate) fn number(&self, at: i32) -> Option<f64> {
        // SAFETY: it is a number.
        (self.kind(at) == Kind::Number).then(|| unsafe { ffi::lua_tonumber(self.lua, at) })
    }

    /// Whether a value counts as true.
    pub(crate) fn truth(&self, at: i32) -> bool {
        // SAFETY: reads only; `kind` has checked the place.
        self.kind(at) != Kind::None && unsafe { ffi::lua_toboolean(self.lua, at) != 0 }
    }

    /// The length of a string, or of a table as `#` gives it.
    pub(crate) fn len(&self, at: i32) -> usize {
        match self.kind(at) {
            // SAFETY: reads only.
            Kind::String | Kind::Table => unsafe { ffi::lua_objlen(self.lua, at) },
            _ => 0,
        }
    }

    /// Makes sure that so many values can be pushed.
    ///
    /// # Errors
    /// If the stack would become too long.
    pub(crate) fn reserve(&mut self, values: i32) -> Result<(), Raise> {
        // SAFETY: `values` is positive; memory is granted.
        if values > 0 && unsafe { ffi::lua_checkstack(self.lua, values.max(PROMISED)) } == 0 {
            return Err(Raise::text("stack overflow"));
        }
        self.free = values.max(PROMISED);
        Ok(())
    }

    /// One more value is about to be pushed.
    #[inline]
    fn claim(&mut self) -> Result<(), Raise> {
        if self.free == 0 {
            self.reserve(PROMISED)?;
        }
        self.free -= 1;
        Ok(())
    }

    pub(crate) fn push_nil(&mut self) -> Result<(), Raise> {
        self.claim()?;
        // SAFETY: there is room.
        unsafe { ffi::lua_pushnil(self.lua) };
        Ok(())
    }

    /// Pushes the null pointer, which stands for a value that is there and is nothing, as in JSON.
    pub(crate) fn push_null(&mut self) -> Result<(), Raise> {
        self.claim()?;
        // SAFETY: there is room.
        unsafe { ffi::lua_pushlightuserdata(self.lua, std::ptr::null_mut()) };
        Ok(())
    }

    /// Whether a value is the null pointer.
    pub(crate) fn is_null(&self, at: i32) -> bool {
        assert!(at > 0, "places are counted from 1");
        // SAFETY: reads only.
        unsafe {
            ffi::lua_type(self.lua, at) == ffi::LUA_TLIGHTUSERDATA
                && ffi::lua_touserdata(self.lua, at).is_null()
        }
    }

    pub(crate) fn push_boolean(&mut self, value: bool) -> Result<(), Raise> {
        self.claim()?;
        // SAFETY: there is room.
        unsafe { ffi::lua_pushboolean(self.lua, c_int::from(value)) };
        Ok(())
    }

    #[inline]
    pub(crate) fn push_number(&mut self, value: f64) -> Result<(), Raise> {
        self.claim()?;
        // SAFETY: there is room.
        unsafe { ffi::lua_pushnumber(self.lua, value) };
        Ok(())
    }

    #[inline]
    pub(crate) fn push_bytes(&mut self, bytes: impl AsRef<[u8]>) -> Result<(), Raise> {
        self.claim()?;
        let bytes = bytes.as_ref();
        // SAFETY: there is room; the bytes are copied.
        unsafe { ffi::lua_pushlstring_(self.lua, bytes.as_ptr().cast(), bytes.len()) };
        Ok(())
    }

    /// Pushes a part of a string.
    pub(crate) fn push_part(&mut self, string: i32, start: usize, end: usize) -> Result<(), Raise> {
        self.claim()?;
        let part = &self.bytes(string).expect("a string")[start..end];
        // SAFETY: there is room; the string keeps its place while the part is copied.
        unsafe { ffi::lua_pushlstring_(self.lua, part.as_ptr().cast(), part.len()) };
        Ok(())
    }

    /// Replaces the last value, a key, by what a table has for it, with its metamethods.
    ///
    /// # Errors
    /// Any error that a metamethod raises.
    pub(crate) fn index(&mut self, table: i32) -> Result<(), Raise> {
        self.assert_table(table);
        let key = self.top();
        assert!(key > table, "there is a key above the table");
        self.claim()?;
        // SAFETY: there is room.
        unsafe { ffi::lua_pushcclosure(self.lua, get, 0) };
        self.insert(key);
        self.push_copy(table)?;
        self.insert(key + 1);
        self.call(2, 1)
    }

    /// Pushes a new table with room for so many elements and fields.
    #[inline]
    pub(crate) fn push_table(&mut self, elements: usize, fields: usize) -> Result<(), Raise> {
        /// More is grown into: nobody has Lua take much memory by a number.
        const MOST: usize = 1 << 16;
        self.claim()?;
        let [elements, fields] = [elements, fields].map(|count| count.min(MOST) as c_int);
        // SAFETY: there is room.
        unsafe { ffi::lua_createtable(self.lua, elements, fields) };
        Ok(())
    }

    pub(crate) fn push_native<F: super::Native>(&mut self, native: F) -> Result<(), Raise> {
        self.claim()?;
        // SAFETY: there is room.
        unsafe { ffi::lua_pushcclosure(self.lua, super::native::entry(native), 0) };
        Ok(())
    }

    /// Pushes a value again.
    #[inline]
    pub(crate) fn push_copy(&mut self, at: i32) -> Result<(), Raise> {
        assert!((1..=self.top()).contains(&at), "there is a value");
        self.claim()?;
        // SAFETY: there is a value at this place, and room for one more.
        unsafe { ffi::lua_pushvalue(self.lua, at) };
        Ok(())
    }

    /// Puts the last value in the place of another.
    pub(crate) fn replace(&mut self, at: i32) {
        assert!((1..=self.top()).contains(&at), "there is a value");
        // SAFETY: there is a value at this place.
        unsafe { ffi::lua_replace(self.lua, at) };
    }

    /// Moves the last value to this place, and those from there on up.
    pub(crate) fn insert(&mut self, at: i32) {
        assert!((1..=self.top()).contains(&at), "there is a value");
        // SAFETY: there is a value at this place.
        unsafe { ffi::lua_insert(self.lua, at) };
    }

    /// Pushes the seal: a value that scripts cannot make, and are never given.
    pub(crate) fn push_seal(&mut self) -> Result<(), Raise> {
        self.claim()?;
        // SAFETY: there is room, and Lua never follows this pointer.
        unsafe { ffi::lua_pushlightuserdata(self.lua, std::ptr::dangling_mut()) };
        Ok(())
    }

    /// Whether a value is the seal. The only other userdata is `cjson.null`.
    pub(crate) fn is_seal(&self, at: i32) -> bool {
        // SAFETY: reads only; `is_null` has checked the place.
        !self.is_null(at) && unsafe { ffi::lua_type(self.lua, at) } == ffi::LUA_TLIGHTUSERDATA
    }

    fn assert_table(&self, at: i32) {
        assert!(self.kind(at) == Kind::Table, "a table");
    }

    /// Sets element `index` of the table to the last value, and removes that.
    #[inline]
    pub(crate) fn set_element(&mut self, table: i32, index: i32) {
        self.assert_table(table);
        assert!(self.top() > table, "there is a value above the table");
        // SAFETY: it is a table, and there is a value.
        unsafe { ffi::lua_rawseti_(self.lua, table, index) };
    }

    /// Pushes element `index` of the table.
    #[inline]
    pub(crate) fn push_element(&mut self, table: i32, index: i32) -> Result<Kind, Raise> {
        self.assert_table(table);
        self.claim()?;
        // SAFETY: it is a table, and there is room.
        unsafe { ffi::lua_rawgeti_(self.lua, table, index) };
        Ok(self.kind(self.top()))
    }

    /// Sets the field named by the value before the last one to the last one, and removes both.
    ///
    /// # Errors
    /// If the name is nil or not a number.
    pub(crate) fn set_pair(&mut self, table: i32) -> Result<(), Raise> {
        self.assert_table(table);
        let key = self.top() - 1;
        assert!(key > table, "there are two values above the table");
        if self.kind(key) == Kind::Nil || self.number(key).is_some_and(f64::is_nan) {
            return Err(Raise::text("table index is nil or NaN"));
        }
        // SAFETY: it is a table, and the key is one that Lua takes.
        unsafe { ffi::lua_rawset(self.lua, table) };
        Ok(())
    }

    /// Sets a field to the last value, and removes that.
    pub(crate) fn set_field(&mut self, table: i32, name: &str) -> Result<(), Raise> {
        self.push_bytes(name)?;
        self.insert(self.top() - 1);
        self.set_pair(table)
    }

    /// Pushes a field, without metamethods.
    pub(crate) fn push_field(&mut self, table: i32, name: &str) -> Result<Kind, Raise> {
        self.push_bytes(name)?;
        self.assert_table(table);
        // SAFETY: it is a table; the key is replaced by the value.
        unsafe { ffi::lua_rawget_(self.lua, table) };
        Ok(self.kind(self.top()))
    }

    /// Calls `see` with each pair of a table: the key is the value before the last one. What `see`
    /// pushes is removed. It must not give the table new keys.
    ///
    /// # Errors
    /// Any error of `see`.
    pub(crate) fn for_each_pair(
        &mut self,
        table: i32,
        mut see: impl FnMut(&mut Frame<'a>, i32) -> Result<(), Raise>,
    ) -> Result<(), Raise> {
        self.assert_table(table);
        self.push_nil()?;
        let key = self.top();
        self.reserve(2)?;
        // SAFETY: it is a table, and the key is nil or the one that Lua gave last, whose place
        // nobody but this function writes to.
        while unsafe { ffi::lua_next(self.lua, table) } != 0 {
            see(self, key)?;
            self.truncate(key);
            self.reserve(2)?;
        }
        Ok(())
    }

    /// Pushes the metatable of a value, if it has one.
    pub(crate) fn push_metatable(&mut self, at: i32) -> Result<bool, Raise> {
        assert!(at > 0, "places are counted from 1");
        self.claim()?;
        // SAFETY: there is room.
        let is_there = unsafe { ffi::lua_getmetatable(self.lua, at) != 0 };
        self.free += i32::from(!is_there);
        Ok(is_there)
    }

    /// Calls the function below the last `args` values; its results take their place.
    ///
    /// # Errors
    /// If the function raises an error. The error is then the last value.
    pub(crate) fn call(&mut self, args: i32, results: i32) -> Result<(), Raise> {
        assert!(self.top() > args && args >= 0, "there are a function and its arguments");
        let shared = self.shared();
        shared.memory.is_granted.set(false);
        // SAFETY: the values are there, and whatever happens is caught.
        let status = unsafe { ffi::lua_pcall(self.lua, args, results, 0) };
        shared.memory.is_granted.set(true);
        self.free = 0;
        if status == ffi::LUA_OK { Ok(()) } else { Err(Raise::Value) }
    }

    /// Compiles source text, and pushes the function.
    ///
    /// # Errors
    /// If it does not compile. The message is then the last value.
    pub(crate) fn compile(&mut self, source: &[u8], name: &CStr) -> Result<(), Raise> {
        /// Longer text is refused: the lexer counts in 32 bits (CVE-2025-46819).
        const LONGEST: usize = 512 << 20;
        if source.first() == Some(&ffi::LUA_SIGNATURE[0]) {
            self.push_bytes("attempt to load chunk with wrong mode")?;
            return Err(Raise::Value);
        }
        if source.len() > LONGEST {
            self.push_bytes("chunk is too long")?;
            return Err(Raise::Value);
        }
        self.claim()?;
        let shared = self.shared();
        let (start, len) = (source.as_ptr().cast(), source.len());
        // SAFETY: loading is protected. Nothing is collected meanwhile: the parser does not hold on
        // to the chunk's name (CVE-2025-49844).
        let status = unsafe {
            ffi::lua_gc(self.lua, ffi::LUA_GCSTOP, 0);
            shared.memory.is_granted.set(false);
            let status = ffi::luaL_loadbuffer(self.lua, start, len, name.as_ptr());
            shared.memory.is_granted.set(true);
            ffi::lua_gc(self.lua, ffi::LUA_GCRESTART, 0);
            status
        };
        if status == ffi::LUA_OK { Ok(()) } else { Err(Raise::Value) }
    }
}
